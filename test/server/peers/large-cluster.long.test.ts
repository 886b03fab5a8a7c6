import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { allPartitions } from '../../../ring/ring.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { Node } from '../../../server/node/node.ts'
import { measureBackground, totalsOf } from '../../bench/background.ts'
import { loaded } from '../../storage/open-store.ts'
import { OperatedCluster } from '../membership/operated-cluster.ts'

const value = { value: Buffer.from('value'), contentType: 'text/plain', meta: [] }

async function startLarge() {
  const cluster = await OperatedCluster.start({ initialMembers: 12, nodes: 12, keys: 0 })
  await cluster.sim.settle(changeBucket(cluster.node('n1'), 'l', { type: 'lww' }))
  await cluster.sim.time.advance(15_000)
  const { ring } = cluster.node('n1').cluster
  const list = ring.preferenceList(0)
  const outsiders = ring.memberIds.filter((id) => !list.includes(id))
  /** A key of the first partition. */
  const keyIn = (bucket: string) => {
    const { data, partitionOf } = cluster.node(outsiders[0] ?? '')
    const names = Array.from({ length: 200 }, (_, i) => `k${i}`)
    return names.find((name) => partitionOf(data.checkKey(bucket, name)) === 0) ?? ''
  }
  return { cluster, ring, replicas: list.slice(0, 3), fallbacks: list.slice(3), outsiders, keyIn }
}

const tombstonesOn = ({ repair }: Node) => repair.tombstoneCollector.counts.held

describe('a large cluster', () => {
  it('gives a member no more background messages when the members double', async () => {
    const options = { partitions: 16, seconds: 8, settleSeconds: 20 }
    const small = await measureBackground({ ...options, members: 10 })
    const large = await measureBackground({ ...options, members: 20 })
    for (const phase of ['idle', 'loaded', 'watched'] as const) {
      const [a = 0, b = 0] = [small, large].map((rates) => rates[phase].get('all')?.messages)
      assert.ok(a > 0 && b < 1.4 * a, `${phase}: ${a} and ${b} messages a second`)
    }
  })

  it('notices a silent member on all members within seconds, although it is idle', async () => {
    const { cluster } = await startLarge()
    await cluster.sim.time.advance(60_000)
    cluster.sim.network.pause('n5')
    await cluster.sim.time.advance(7000)
    const trusting = cluster.running.filter(({ peers }) => peers.isUp('n5'))
    assert.deepEqual(
      trusting.map(({ id }) => id),
      []
    )
  })

  it('notices a silent link outside the circle at the first request', async () => {
    const { cluster, ring } = await startLarge()
    await cluster.sim.time.advance(60_000)
    const node = cluster.node('n1')
    const far = ring.memberIds.findLast((id) => !node.cluster.isInCircle(id)) ?? ''
    cluster.sim.network.cut('n1', far)
    void node.peers.ask(far, 'small', { kind: 'checkBookmark', run: 1, count: 1 }, 1)
    await cluster.sim.time.advance(3500)
    assert.equal(node.peers.isUp(far), false)
  })

  it('collects the tombstones of other partitions while a member is down', async () => {
    const { cluster, ring, fallbacks } = await startLarge()
    const [down = ''] = fallbacks
    const own = allPartitions(ring).filter((partition) => ring.holds(partition, down))
    const others = ring.memberIds.filter((id) => own.every((one) => !ring.holds(one, id)))
    const apart = others.find((id) => !cluster.node(id).cluster.isInCircle(down)) ?? ''
    await cluster.kill(down)
    for (const bucket of ['b', 'l']) {
      for (let i = 0; i < 40; i++) {
        const { data } = cluster.node(apart)
        const key = `k${i}`
        if (own.includes(cluster.node(apart).partitionOf(data.checkKey(bucket, key)))) continue
        const { context } = await cluster.sim.settle(data.put(bucket, key, value))
        await cluster.sim.settle(data.delete(bucket, key, { context }))
      }
    }
    // The last writes of its former incarnation must not wait for the member that is down.
    await cluster.kill(apart)
    await cluster.startNodes(apart)
    assert.ok(others.every((id) => tombstonesOn(cluster.node(id)) > 0))
    await cluster.until('the tombstones are collected', () =>
      others.every((id) => tombstonesOn(cluster.node(id)) === 0)
    )
  })

  it('keeps an lww tombstone while a fallback that is down holds an older write', async () => {
    const { cluster, replicas, fallbacks, keyIn } = await startLarge()
    const { sim } = cluster
    const [first = '', second = '', last = ''] = replicas
    const key = keyIn('l')
    const { context } = await sim.settle(cluster.node(last).data.put('l', key, value))
    for (const id of [second, last]) sim.network.cut(first, id)
    await sim.time.advance(5000)
    await sim.settle(cluster.node(first).data.put('l', key, { ...value, w: 'all' }))
    await cluster.kill(...fallbacks)
    // These replicas have not seen the second put, so their tombstone does not name it.
    await sim.settle(cluster.node(last).data.delete('l', key, { context }))
    sim.network.healAll()
    await sim.time.advance(60_000)
    assert.equal(tombstonesOn(cluster.node(last)), 1)
    await cluster.startNodes(...fallbacks)
    await cluster.until('the row is gone', () => replicas.every((id) => cluster.rowsOn(id) === 0))
  })

  it('keeps an lww tombstone while a fallback is down and the coordinator of its hint has lost its disk', async () => {
    const { cluster, ring, replicas, fallbacks, keyIn } = await startLarge()
    const { sim } = cluster
    const [[first = '', , last = ''], [holder = '']] = [replicas, fallbacks]
    const key = keyIn('l')
    for (const id of ring.memberIds.filter((one) => one !== first && one !== holder))
      for (const apart of [first, holder]) sim.network.cut(apart, id)
    await sim.time.advance(8000)
    await sim.settle(cluster.node(first).data.put('l', key, value))
    await cluster.kill(first, holder)
    cluster.host(first).replaceDisk(new Map())
    sim.network.healAll()
    await cluster.startNodes(first)
    await sim.time.advance(10_000)
    await sim.settle(cluster.node(last).data.delete('l', key, {}))
    await sim.time.advance(60_000)
    await cluster.startNodes(holder)
    await sim.time.advance(30_000)
    const { siblings } = await sim.settle(cluster.node(last).data.get('l', key, { r: 'all' }))
    assert.deepEqual(siblings, [])
  })

  it('reads for itself if the replica that it asks is cut off from the other replicas', async () => {
    const { cluster, replicas, outsiders, keyIn } = await startLarge()
    const { sim } = cluster
    const [first = '', second = '', last = ''] = replicas
    const key = keyIn('b')
    const { context } = await sim.settle(
      cluster.node(first).data.put('b', key, { ...value, w: 'all' })
    )
    for (const id of [second, last]) sim.network.cut(first, id)
    await sim.time.advance(8000)
    await sim.settle(cluster.node(last).data.delete('b', key, { context, sloppy: false }))
    const { siblings } = await sim.settle(cluster.node(outsiders[0] ?? '').data.get('b', key, {}))
    assert.deepEqual(siblings, [])
  })

  it('passes a put, a get and a delete to one replica', async () => {
    const { cluster, replicas, outsiders, keyIn } = await startLarge()
    const { sim } = cluster
    const { data, peers } = cluster.node(outsiders[0] ?? '')
    const key = keyIn('b')
    const sent: string[] = []
    const request = peers.request.bind(peers)
    peers.request = (to, channel, body, ...rest) => {
      if ('key' in body) sent.push(body.kind)
      request(to, channel, body, ...rest)
    }
    await sim.settle(data.put('b', key, { ...value, w: 'all' }))
    await sim.settle(data.get('b', key, {}))
    // The replica that coordinates has lost the value, so only its read can tell it what to delete.
    const { store } = cluster.node(replicas[0] ?? '')
    const remove = () => ({ next: { versions: [], localActor: null }, result: null })
    await sim.settle(
      loaded(
        store,
        data.checkKey('b', key),
        () => store.mutate(data.checkKey('b', key), remove).durable
      )
    )
    const { coordinator } = await sim.settle(data.delete('b', key, {}))
    assert.deepEqual(
      [coordinator, sent],
      [
        replicas[0],
        ['stamp', 'coordinate', 'coordinateRead', 'coordinateRead', 'stamp', 'coordinate']
      ]
    )
    assert.equal((await sim.settle(data.get('b', key, { r: 'all' }))).state, 'deleted')
  })

  it('deletes a key through a member that is no replica, although the first replica is cut off', async () => {
    const { cluster, replicas, outsiders, keyIn } = await startLarge()
    const { sim } = cluster
    const [first = '', second = '', last = ''] = replicas
    const key = keyIn('b')
    for (const id of [second, last]) sim.network.cut(first, id)
    await sim.time.advance(8000)
    await sim.settle(cluster.node(last).data.put('b', key, { ...value, sloppy: false }))
    await sim.settle(cluster.node(outsiders[0] ?? '').data.delete('b', key, {}))
    sim.network.healAll()
    await sim.time.advance(8000)
    const { siblings } = await sim.settle(cluster.node(last).data.get('b', key, { r: 'all' }))
    assert.deepEqual(siblings, [])
  })

  it('lets only a siblings write do without all replicas', async () => {
    const { cluster, replicas, outsiders, keyIn } = await startLarge()
    await cluster.kill(...replicas)
    const { data } = cluster.node(outsiders[0] ?? '')
    await cluster.sim.settle(data.put('b', keyIn('b'), value))
    await assert.rejects(cluster.sim.settle(data.put('l', keyIn('l'), value)), {
      code: 'quorum_unavailable'
    })
  })
})

describe('an idle cluster', () => {
  it('sends no more messages while it collects expired keys', async () => {
    const settings = ['repair.intervalMs=60000']
    const cluster = await OperatedCluster.start({ nodes: 3, keys: 0, settings })
    const { data } = cluster.node('n1')
    for (let i = 0; i < 100; i++)
      await cluster.sim.settle(data.put('b', `k${i}`, { ...value, ttlSeconds: 400 + 2 * i }))
    const messagesIn = async (ms: number) => {
      const count = () => totalsOf(cluster.running).get('all')?.messages ?? 0
      const before = count()
      await cluster.sim.time.advance(ms)
      return count() - before
    }
    await messagesIn(200_000)
    const idle = await messagesIn(180_000)
    const collecting = await messagesIn(180_000)
    assert.ok(cluster.rowsOn('n1') < 40)
    assert.ok(collecting < 1.05 * idle, `${collecting} messages, and ${idle} before`)
  })
})
