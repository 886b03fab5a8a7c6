import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { summarizePairs } from '../../../server/admin/repair-report.ts'
import { OperatedCluster } from '../../server/membership/operated-cluster.ts'

const minuteMs = 60_000
const keys = 120

async function start(initialMembers: number, regions: readonly string[] = [], more: string[] = []) {
  const copies = regions.map((region) => `${region}=3`).join()
  const settings = ['repair.intervalMs=60000', ...more]
  if (regions.length > 0) settings.push(`replication.regions=${copies}`)
  const cluster = await OperatedCluster.start({
    initialMembers,
    nodes: initialMembers,
    keys,
    settings,
    regions: regions.flatMap((region) => Array(initialMembers / regions.length).fill(region))
  })
  const { running, sim } = cluster
  const regionOf = (id: string) => running[0]?.cluster.ring.regionOf(id)
  const sum = (count: (node: (typeof running)[number]) => number) =>
    cluster.running.reduce((total, node) => total + count(node), 0)
  /** Counts what happens on the network and in anti-entropy during `ms`. */
  const watch = async (ms: number) => {
    const totals = (isFar: boolean) =>
      cluster.running.flatMap(({ id, repair }) =>
        [...repair.service.totals.byPeer].flatMap(([peer, total]) =>
          (regionOf(peer) !== regionOf(id)) === isFar ? [total] : []
        )
      )
    const state = () => ({
      sessions: [...totals(true), ...totals(false)].reduce((n, { ends }) => n + ends.done, 0),
      rowsAcross: totals(true).reduce((n, { counters }) => n + counters.rowsReceived, 0)
    })
    const seen = { messages: 0, messagesAcross: 0, bytesAcross: 0 }
    const before = state()
    sim.network.onReceive = (from, to, { length }) => {
      seen.messages++
      if (regionOf(from) === regionOf(to)) return
      seen.messagesAcross++
      seen.bytesAcross += length
    }
    await sim.time.advance(ms)
    const { sessions, rowsAcross } = state()
    return {
      ...seen,
      sessions: sessions - before.sessions,
      rowsAcross: rowsAcross - before.rowsAcross
    }
  }
  return { cluster, watch, sum }
}

describe('an idle cluster', () => {
  it('sends one ping a second per node, compares nothing and writes nothing', async () => {
    const { cluster, watch } = await start(8)
    await watch(2 * minuteMs)
    const disks = cluster.sim.nodes.map(({ disk }) => disk.copy())
    const { messages, sessions } = await watch(4 * minuteMs)
    assert.equal(sessions, 0)
    // A ping and its pong, and the same for each other link every 30 s.
    assert.ok(messages <= 1.1 * 8 * 2 * (240 + 8 * 6), `${messages} messages`)
    assert.deepEqual(
      cluster.sim.nodes.map(({ disk }) => disk.copy()),
      disks
    )
  })

  it('compares everything in the full round, and counts as equal until then', async () => {
    const { cluster, watch } = await start(3)
    await watch(2 * minuteMs)
    for (let minute = 0; minute < 35; minute++) {
      await watch(minuteMs)
      const { repair, clock } = cluster.node('n1')
      const { byState, oldestEqualSeconds } = summarizePairs(repair.service, clock.now())
      assert.equal(byState.waiting + byState.never, 0)
      assert.ok(oldestEqualSeconds !== null && oldestEqualSeconds < 1200, `${oldestEqualSeconds} s`)
    }
  })

  it('notices a silent node on all others, and its return', async () => {
    const { cluster, watch } = await start(8)
    await watch(2 * minuteMs)
    const seeingIt = () => cluster.running.filter(({ peers }) => peers.isUp('n5')).length
    for (const { id } of cluster.running) cluster.sim.network.cut(id, 'n5')
    await watch(8000)
    assert.equal(seeingIt(), 0)
    cluster.sim.network.healAll()
    await watch(8000)
    assert.equal(seeingIt(), 7)
  })

  it('tells all nodes of a full disk', async () => {
    const { cluster, watch } = await start(8)
    await watch(2 * minuteMs)
    cluster.host('n5').disk.freeBytes = 1
    await watch(6000)
    assert.ok(!cluster.running.some(({ health }) => health.accepts('n5', 'value')))
  })
})

describe('three regions', () => {
  const regions = ['eu', 'us', 'ap']

  it('are quiet a minute after the last write', async () => {
    const { watch } = await start(12, regions)
    await watch(minuteMs)
    assert.equal((await watch(2 * minuteMs)).sessions, 0)
  })

  it('collect tombstones after the last write, then exchange few heartbeats', async () => {
    const { cluster, watch, sum } = await start(12, regions)
    for (const key of cluster.keys) {
      await cluster.sim.settle(cluster.node('n1').data.delete('b', key, { w: 'all' }))
    }
    // The full round proves the deletes, and the next one brings the last proofs to the other regions.
    await watch(36 * minuteMs)
    assert.equal(
      sum(({ id }) => cluster.rowsOn(id)),
      0
    )
    const { messagesAcross } = await watch(2 * minuteMs)
    // Each region pings each other one every three seconds, and each of the other 90 links is pinged every 30 s.
    assert.ok(messagesAcross <= 1.1 * 2 * (6 * 40 + 4 * 90), `${messagesAcross} messages`)
  })

  it('notice a cut while idle, and heal it with one copy of each row for each region', async () => {
    const { cluster, watch, sum } = await start(12, regions, ['hints.enabled=false'])
    await watch(2 * minuteMs)
    const { running, sim } = cluster
    const { inside = [], outside = [] } = Object.groupBy(running, (node) =>
      node.cluster.ring.regionOf(node.id) === 'eu' ? 'inside' : 'outside'
    )
    for (const a of inside) for (const b of outside) sim.network.cut(a.id, b.id)
    await watch(10_000)
    assert.ok(inside.every((a) => outside.every((b) => !a.peers.isUp(b.id) && !b.peers.isUp(a.id))))
    const request = {
      value: Buffer.alloc(400),
      contentType: 'text/plain',
      meta: [],
      w: 'local_quorum'
    } as const
    for (const [i, node] of running.entries()) {
      for (let k = 0; k < 20; k++) await sim.settle(node.data.put('b', `cut-${i}-${k}`, request))
    }
    await watch(2 * minuteMs)
    sim.network.healAll()
    const healing = await watch(10_000)
    assert.equal(
      sum(({ id }) => cluster.rowsOn(id)),
      9 * (keys + 240)
    )
    // The 80 rows of one region go to two others, and the 160 of those to one.
    assert.ok(healing.rowsAcross <= 1.1 * 320, `${healing.rowsAcross} rows`)
    const after = await watch(2 * minuteMs)
    assert.equal(after.rowsAcross, 0)
  })
})
