import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { partitionOf } from '../../../../ring/ring-position.ts'
import type { Node } from '../../../../server/node/node.ts'
import type { ObjectKey } from '../../../../storage/rows/keys.ts'
import { keyOf } from '../../../../storage/rows/object-key.ts'
import { hashContent, type Version } from '../../../../storage/versions/version.ts'
import { SimCluster } from '../../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../../simulator/world/sim-node.ts'
import { storedRow } from '../../../simulator/world/stored-row.ts'
import { loaded } from '../../../storage/open-store.ts'

const settings = ['hints.enabled=false', 'repair.intervalMs=2000', 'tombstones.graceMs=1000']
const put = { contentType: 'text/plain', meta: [], w: 'all' } as const
const waitMs = 120_000

async function startCluster(seed: number, more: readonly string[] = []): Promise<SimCluster> {
  const cluster = new SimCluster({ seed, nodes: 3, settings: [...settings, ...more] })
  assert.equal(await cluster.start(), true, 'the cluster gets ready')
  return cluster
}

function replicasOf(cluster: SimCluster, name: string): SimNode[] {
  const { ring } = cluster.nodeAt(0).cluster
  const { ringPosition } = keyOf(Buffer.from('bucket'), Buffer.from(name))
  const ids = ring.replicas(partitionOf(ringPosition, ring.partitions))
  return ids.flatMap((id) => cluster.nodes.find((node) => node.id === id) ?? [])
}

function nodesOf(cluster: SimCluster): Node[] {
  return cluster.nodes.flatMap(({ node }) => (node === null ? [] : [node]))
}

async function compareAll(cluster: SimCluster, { repair }: Node): Promise<void> {
  const { runs } = repair.service
  const { id } = runs.start({ mode: 'incremental', dryRun: false, partitions: null })
  await cluster.time.runUntil(() => runs.status(id).state !== 'running', waitMs)
  assert.equal(runs.status(id).state, 'done')
}

/** Gives the node a different value under the same dots, with a valid checksum. */
async function contradict(cluster: SimCluster, { store }: Node, key: ObjectKey): Promise<void> {
  const forge = (version: Version): Version => {
    const forged = { ...version, value: Buffer.from('other') }
    return { ...forged, contentHash: hashContent(version.dot, forged) }
  }
  await cluster.settle(
    loaded(store, key, () =>
      store.mutate(key, (row) => {
        const next = row && { versions: row.versions.map(forge), localActor: null }
        return { next, result: null }
      })
    )
  )
}

async function stop(cluster: SimCluster): Promise<void> {
  for (const node of cluster.nodes) await cluster.settle(node.stop())
}

describe('reads in a simulated cluster', () => {
  it('ask the local replica first, regardless of ring order', async () => {
    const cluster = await startCluster(1, ['readRepair.mode=off'])
    const [first] = nodesOf(cluster)
    assert.ok(first)
    await cluster.settle(first.data.put('bucket', 'key', { ...put, value: Buffer.from('value') }))
    for (const asked of cluster.nodes) {
      const others = cluster.nodes.filter((node) => node !== asked)
      assert.ok(asked.node)
      // A node serves reads once it has heard from its peers.
      await cluster.settle(asked.node.data.get('bucket', 'key', { r: 'all' }))
      for (const other of others) other.pause()
      const one = await cluster.settle(asked.node.data.get('bucket', 'key', { r: 1 }))
      assert.deepEqual([one.answered, one.asked], [1, 1])
      for (const other of others) other.resume()
    }
    await stop(cluster)
  })

  it('wait for a synchronous repair even if the last replica is slow', async () => {
    const sync = ['readRepair.mode=sync', 'readRepair.probability=1', 'readRepair.waitMs=1000']
    const cluster = await startCluster(1, ['repair.enabled=false', ...sync])
    const key = keyOf(Buffer.from('bucket'), Buffer.from('key'))
    const [reader, other, slow] = nodesOf(cluster)
    assert.ok(reader && other && slow)
    for (const { id } of [reader, other]) {
      cluster.network.setLatency(id, slow.id, { minMs: 200, maxMs: 200 })
    }
    const write = (value: string, context?: string) =>
      cluster.settle(
        reader.data.put('bucket', 'key', { ...put, context, value: Buffer.from(value) })
      )
    const { context } = await write('old')
    const old = storedRow(reader.store, key)?.versions ?? []
    await write('new', context)
    for (const stale of [reader, slow]) {
      await cluster.settle(
        loaded(stale.store, key, () =>
          stale.store.mutate(key, () => ({
            next: { versions: old, localActor: null },
            result: null
          }))
        )
      )
      await cluster.settle(reader.data.get('bucket', 'key', {}))
      const held = storedRow(stale.store, key)?.versions
      assert.equal(String(held?.[0]?.value), 'new', `${stale.id} was stale`)
    }
    await stop(cluster)
  })

  it('prefer a slow replica to the fallback of one that is down', async () => {
    for (let seed = 0; seed < 10; seed++) {
      const more = ['repair.enabled=false', 'readRepair.mode=off']
      const cluster = new SimCluster({
        ...{ seed, nodes: 4, latencyMs: { minMs: 20, maxMs: 40 } },
        settings: ['tombstones.graceMs=1000', ...more]
      })
      assert.equal(await cluster.start(), true)
      const key = keyOf(Buffer.from('bucket'), Buffer.from('key'))
      const [first] = nodesOf(cluster)
      assert.ok(first)
      await cluster.settle(first.data.put('bucket', 'key', { ...put, value: Buffer.from('value') }))
      const { ring } = first.cluster
      const [reader, , down] = ring
        .replicas(partitionOf(key.ringPosition, ring.partitions))
        .map((id) => cluster.nodes.find((node) => node.id === id))
      assert.ok(reader?.node && down)
      // Simulates a write that only the other two replicas received.
      const { store } = reader.node
      await cluster.settle(
        loaded(store, key, () =>
          store.mutate(key, () => ({
            next: { versions: [], localActor: null },
            result: null
          }))
        )
      )
      down.crash()
      const { peers, data } = reader.node
      await cluster.time.runUntil(() => !peers.isUp(down.id), waitMs)
      const { state } = await cluster.settle(data.get('bucket', 'key', {}))
      assert.equal(state, 'found', `seed ${seed}`)
    }
  })

  it('ask another replica if one fails during the read', async () => {
    const latencyMs = { minMs: 20, maxMs: 40 }
    const off = ['repair.enabled=false', 'readRepair.mode=off']
    const cluster = new SimCluster({ seed: 1, nodes: 5, latencyMs, settings: off })
    assert.ok(await cluster.start())
    const [a, b, c] = replicasOf(cluster, 'key')
    assert.ok(a?.node && b?.node && c?.node)
    const { data, peers } = a.node
    // Warms up the speculation delay.
    for (let i = 0; i < 50; i++) await cluster.settle(data.get('bucket', `other ${i}`, {}))
    for (const other of [b, c]) cluster.network.cut(a.id, other.id)
    const isAlone = () => ![b, c].some(({ id, node }) => peers.isUp(id) || node?.peers.isUp(a.id))
    assert.ok(await cluster.time.runUntil(isAlone, waitMs))
    const write = { contentType: 'text/plain', meta: [], value: Buffer.from('x'), sloppy: false }
    assert.equal((await cluster.settle(b.node.data.put('bucket', 'key', write))).answered, 2)
    for (const other of [b, c]) cluster.network.heal(a.id, other.id)
    assert.ok(await cluster.time.runUntil(() => peers.isUp(b.id) && peers.isUp(c.id), waitMs))
    const reading = data.get('bucket', 'key', {})
    b.crash()
    const { state, hinted } = await cluster.settle(reading)
    assert.deepEqual([state, hinted], ['found', 0])
    await stop(cluster)
  })

  it('fail without crashing the node if replicas hold different values for one dot', async () => {
    const cluster = await startCluster(1, ['repair.enabled=false'])
    const [first, second] = nodesOf(cluster)
    assert.ok(first && second)
    await cluster.settle(first.data.put('bucket', 'key', { ...put, value: Buffer.from('value') }))
    await contradict(cluster, second, keyOf(Buffer.from('bucket'), Buffer.from('key')))
    for (const { data } of nodesOf(cluster)) {
      // An uncaught exception would end the process. Here it ends the wait.
      const read = data.get('bucket', 'key', { r: 'all' }).then(() => '', String)
      assert.match(await cluster.settle(read), /stands for two different payloads/)
      await cluster.settle(data.put('bucket', 'other', { ...put, value: Buffer.from('value') }))
    }
    await stop(cluster)
  })

  it('fail without crashing the node if that conflict arrives during a peer check', async () => {
    for (let seed = 0; seed < 30; seed++) {
      const more = ['readRepair.probability=1', 'readRepair.mode=off']
      const cluster = await startCluster(seed, more)
      const [first, second, third] = nodesOf(cluster)
      assert.ok(first && second && third)
      await cluster.settle(first.data.put('bucket', 'key', { ...put, value: Buffer.from('value') }))
      for (const node of nodesOf(cluster)) await compareAll(cluster, node)
      const key = keyOf(Buffer.from('bucket'), Buffer.from('key'))
      await cluster.settle(
        loaded(first.store, key, () =>
          first.store.mutate(key, () => ({
            next: { versions: [], localActor: null },
            result: null
          }))
        )
      )
      await contradict(cluster, third, key)
      const read = first.data.get('bucket', 'key', { r: 2 }).then(({ state }) => state, String)
      assert.match(await cluster.settle(read), /^found$|two different payloads/)
      await stop(cluster)
    }
  })

  it('return the quorum result after a ring epoch mismatch during a peer check', async () => {
    const cluster = await startCluster(5, ['readRepair.probability=1', 'readRepair.mode=async'])
    const [first, , third] = nodesOf(cluster)
    assert.ok(first && third)
    await cluster.settle(first.data.put('bucket', 'key', { ...put, value: Buffer.from('value') }))
    for (const node of nodesOf(cluster)) await compareAll(cluster, node)
    const key = keyOf(Buffer.from('bucket'), Buffer.from('key'))
    await cluster.settle(
      loaded(first.store, key, () =>
        first.store.mutate(key, () => ({ next: { versions: [], localActor: null }, result: null }))
      )
    )
    const { peers } = first
    const request = peers.request.bind(peers)
    peers.gossipMetadata = (_id, _timeoutMs, done) => done()
    let refuse = () => {}
    let reads = 0
    const repeated: (() => void)[] = []
    peers.request = (to, channel, body, timeoutMs, done) => {
      const send = () => request(to, channel, body, timeoutMs, done)
      if (body.kind === 'read') {
        if (++reads > 2) repeated.push(send)
        else if (to === third.id) {
          refuse = () => done({ kind: 'failure', code: 'epoch', message: '', details: '' })
        } else send()
        return
      }
      if (body.kind !== 'peerCheck') return send()
      // The third replica refuses the read while the peer check is running.
      request(to, channel, body, timeoutMs, (outcome) => {
        refuse()
        done(outcome)
      })
    }
    const reading = first.data.get('bucket', 'key', { r: 2 })
    await cluster.time.advance(1000)
    for (const ask of repeated) ask()
    const { state, answered } = await cluster.settle(reading)
    assert.deepEqual([state, answered >= 2], ['found', true])
    await stop(cluster)
  })

  it('time out after a ring epoch mismatch if no metadata arrives', async () => {
    const cluster = await startCluster(8)
    const [first] = nodesOf(cluster)
    assert.ok(first)
    const request = first.peers.request.bind(first.peers)
    first.peers.request = (_id, _channel, _body, _timeoutMs, done) => {
      first.peers.request = request
      for (const other of cluster.nodes) if (other.node !== first) other.pause()
      done({ kind: 'failure', code: 'epoch', message: '', details: '' })
    }
    const askedMs = cluster.time.nowMs
    const options = { r: 2, timeoutMs: 500 } as const
    await assert.rejects(cluster.settle(first.data.get('bucket', 'key', options)), {
      code: 'timeout'
    })
    assert.ok(cluster.time.nowMs < askedMs + 600, `${cluster.time.nowMs - askedMs} ms`)
  })

  it('ask no further replica after their timeout', async () => {
    const latencyMs = { minMs: 30, maxMs: 40 }
    const cluster = new SimCluster({ seed: 9, nodes: 4, settings, latencyMs })
    assert.equal(await cluster.start(), true)
    const replicas = replicasOf(cluster, 'key')
    const asked = cluster.nodes.find((node) => !replicas.includes(node))?.node
    assert.ok(asked)
    // Raises the speculation delay, so that no second replica is asked.
    await cluster.settle(asked.data.get('bucket', 'key', { r: 1 }))
    for (const replica of replicas) replica.pause()
    const askedMs = cluster.time.nowMs
    const read = asked.data.get('bucket', 'key', { r: 1, timeoutMs: 5 })
    await assert.rejects(cluster.settle(read), { code: 'timeout' })
    // A peer request may time out up to 25 ms late.
    assert.ok(cluster.time.nowMs < askedMs + 40, `${cluster.time.nowMs - askedMs} ms`)
  })

  it('restore a row that one replica lost, after a peer check', async () => {
    const cluster = await startCluster(6, ['readRepair.mode=async', 'readRepair.probability=1'])
    const [first] = nodesOf(cluster)
    assert.ok(first)
    await cluster.settle(first.data.put('bucket', 'key', { ...put, value: Buffer.from('value') }))
    for (const node of nodesOf(cluster)) await compareAll(cluster, node)
    for (const { repair } of nodesOf(cluster)) await cluster.settle(repair.service.pause())
    const key = keyOf(Buffer.from('bucket'), Buffer.from('key'))
    await cluster.settle(
      loaded(first.store, key, () =>
        first.store.mutate(key, () => ({ next: { versions: [], localActor: null }, result: null }))
      )
    )
    const { state } = await cluster.settle(first.data.get('bucket', 'key', {}))
    assert.equal(state, 'found')
    await cluster.time.advance(1000)
    assert.equal(storedRow(first.store, key)?.versions.length, 1)
    await stop(cluster)
  })

  it('never spread a version that all other replicas deleted, even if the read fails', async () => {
    const cluster = await startCluster(2)
    const [first, second, third] = nodesOf(cluster)
    assert.ok(first && second && third)
    const { context } = await cluster.settle(
      first.data.put('bucket', 'key', { ...put, value: Buffer.from('value') })
    )
    const key = keyOf(Buffer.from('bucket'), Buffer.from('key'))
    const before = storedRow(third.store, key)
    assert.ok(before)
    const seen = await cluster.settle(first.data.delete('bucket', 'key', { context }))
    const allGone = () => nodesOf(cluster).every(({ store }) => storedRow(store, key) === null)
    assert.equal(await cluster.time.runUntil(allGone, waitMs), true, 'the tombstone is collected')
    // Reverts the row to an older state with a valid checksum.
    await cluster.settle(
      loaded(third.store, key, () =>
        third.store.mutate(key, () => ({
          next: { versions: before.versions, localActor: null },
          result: null
        }))
      )
    )
    const read = first.data.get('bucket', 'key', { r: 1, context: seen.context })
    const answers = await cluster.settle(Promise.allSettled([read]))
    for (const answer of answers) {
      if (answer.status === 'fulfilled') assert.equal(answer.value.state, 'none')
    }
    await cluster.time.advance(1000)
    assert.equal(storedRow(first.store, key), null)
    assert.equal(storedRow(second.store, key), null)
    await stop(cluster)
  })

  it('hide a deleted version on every node, even from a client that has seen it', async () => {
    const cluster = await startCluster(2, ['readRepair.probability=0'])
    const [first, , third] = nodesOf(cluster)
    assert.ok(first && third)
    const { context } = await cluster.settle(
      first.data.put('bucket', 'key', { ...put, value: Buffer.from('value') })
    )
    const key = keyOf(Buffer.from('bucket'), Buffer.from('key'))
    const before = storedRow(third.store, key)
    assert.ok(before)
    await cluster.settle(first.data.delete('bucket', 'key', { context }))
    const allGone = () => nodesOf(cluster).every(({ store }) => storedRow(store, key) === null)
    assert.equal(await cluster.time.runUntil(allGone, waitMs), true, 'the tombstone is collected')
    for (const { data } of nodesOf(cluster)) {
      await cluster.settle(
        loaded(third.store, key, () =>
          third.store.mutate(key, () => ({
            next: { versions: before.versions, localActor: null },
            result: null
          }))
        )
      )
      const { state } = await cluster.settle(data.get('bucket', 'key', { r: 2, context }))
      assert.equal(state, 'none')
    }
    await stop(cluster)
  })

  it('name the replica that refuses because its disk is behind', async () => {
    const cluster = await startCluster(3)
    const [, , third] = cluster.nodes
    assert.ok(third)
    for (const { repair } of nodesOf(cluster)) await cluster.settle(repair.service.pause())
    const before = third.disk.copy()
    const write = { ...put, value: Buffer.from('value') }
    await cluster.settle(cluster.nodeAt(0).data.put('bucket', 'key', write))
    for (const node of nodesOf(cluster)) await compareAll(cluster, node)
    await cluster.settle(third.stop())
    third.replaceDisk(before)
    void third.start()
    assert.equal(await cluster.untilReady(waitMs), true)
    await cluster.time.advance(10_000)
    const read = cluster.nodeAt(0).data.get('bucket', 'key', { r: 3, timeoutMs: 1000 })
    const [answer] = await cluster.settle(Promise.allSettled([read]))
    assert.equal(answer?.status, 'rejected')
    assert.match(
      String(answer.reason.message),
      new RegExp(`2 of 3 answered .still catching up: ${third.id}.$`)
    )
    await compareAll(cluster, cluster.nodeAt(2))
    const { state } = await cluster.settle(cluster.nodeAt(0).data.get('bucket', 'key', { r: 3 }))
    assert.equal(state, 'found')
    await stop(cluster)
  })
})

describe('writes in a simulated cluster', () => {
  it('use no fallback for a replica that refuses writes but serves reads', async () => {
    for (const full of [1, 2, 3]) {
      const cluster = new SimCluster({ seed: full, nodes: 5, settings: ['readRepair.mode=off'] })
      assert.ok(await cluster.start())
      const replicas = replicasOf(cluster, 'key')
      // Changes only the reported free space. Writes still fit.
      for (const { disk } of replicas.slice(0, full)) {
        Object.defineProperty(disk, 'isFull', { value: true })
      }
      await cluster.time.advance(10_000)
      const write = { contentType: 'text/plain', meta: [], value: Buffer.from('x') }
      const writing = cluster.settle(cluster.nodeAt(0).data.put('bucket', 'key', write))
      if (full === 1) await writing
      else await assert.rejects(writing, { code: 'disk_full' })
      for (const { data } of nodesOf(cluster)) {
        const { state } = await cluster.settle(data.get('bucket', 'key', {}))
        assert.equal(state, full === 1 ? 'found' : 'none')
      }
      await stop(cluster)
    }
  })

  it('do not cover versions that a reverted row has forgotten', async () => {
    const cluster = await startCluster(4, ['readRepair.mode=off', 'repair.enabled=false'])
    const first = cluster.nodeAt(0)
    const key = keyOf(Buffer.from('bucket'), Buffer.from('key'))
    const write = (text: string, context?: string) =>
      cluster.settle(first.data.put('bucket', 'key', { ...put, value: Buffer.from(text), context }))
    const one = await write('one')
    const before = storedRow(first.store, key)
    assert.ok(before)
    await write('two', one.context)
    // Reverts the row to an older state with a valid checksum.
    await cluster.settle(
      loaded(first.store, key, () =>
        first.store.mutate(key, () => ({ next: before, result: null }))
      )
    )
    const three = await write('three', one.context)
    await write('four', three.context)
    const second = cluster.nodeAt(1)
    const read = await cluster.settle(second.data.get('bucket', 'key', { r: 'all' }))
    const values = read.siblings.map(({ value }) => Buffer.from(value ?? []).toString())
    assert.deepEqual(values.sort(), ['four', 'two'])
    await stop(cluster)
  })
})
