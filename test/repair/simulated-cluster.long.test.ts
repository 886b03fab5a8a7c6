import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { rowsReadByBoth } from '../../repair/anti-entropy/session-outcome.ts'
import { pairReports, summarizePairs } from '../../server/admin/repair-report.ts'
import { partitionsHeld } from '../../server/admin/trees-report.ts'
import type { Node } from '../../server/node/node.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { SimCluster } from '../simulator/world/sim-cluster.ts'
import { storedRow } from '../simulator/world/stored-row.ts'

const settings = [
  'hints.enabled=false',
  'readRepair.mode=off',
  'repair.intervalMs=5000',
  'cluster.heartbeatMs=500'
]

const put = { contentType: 'text/plain', meta: [] }

async function startCluster(seed: number, more: readonly string[] = []) {
  const cluster = new SimCluster({ seed, nodes: 3, settings: [...settings, ...more] })
  assert.equal(await cluster.start(), true, 'the cluster gets ready')
  return cluster
}

async function write(cluster: SimCluster, through: Node, count: number, prefix: string) {
  for (let i = 0; i < count; i++) {
    const value = Buffer.from(`${prefix} ${i}`)
    await cluster.settle(through.data.put('b', `${prefix}${i}`, { ...put, value }))
  }
}

/** Raises the node's foreground latency so that its repair pauses. */
function keepUsersWaiting(cluster: SimCluster, index: number): void {
  for (let i = 0; i < 10; i++) cluster.nodes[index]?.node?.foreground.observe(500)
  cluster.time.schedule(() => keepUsersWaiting(cluster, index), 200)
}

function rootsOf(cluster: SimCluster): string[] {
  return cluster.nodes.map(({ node }) => {
    const { trees, isReplica } = node as Node
    return partitionsHeld({ trees, isReplica })
      .map((partition) => trees.root(partition).toHex())
      .join()
  })
}

const isEqual = (cluster: SimCluster) => new Set(rootsOf(cluster)).size === 1

describe('repair in a simulated cluster', () => {
  it('catches up a node that was down and transfers each row once', async () => {
    const cluster = await startCluster(1)
    // The sessions that follow the start may ship a row whose write is still under way.
    await cluster.time.advance(1000)
    await write(cluster, cluster.nodeAt(0), 20, 'early')
    await cluster.time.advance(1000)
    cluster.nodes[2]?.crash()
    await cluster.time.advance(5000)
    await write(cluster, cluster.nodeAt(0), 50, 'missed')
    void cluster.nodes[2]?.start()
    assert.equal(await cluster.untilReady(60_000), true)
    assert.equal(await cluster.time.runUntil(() => isEqual(cluster), 10_000), true)
    await cluster.time.advance(5000)
    const shipped = cluster.nodes
      .flatMap(({ node }) => [...(node as Node).repair.service.totals.byPeer.values()])
      .reduce((sum, { counters }) => sum + counters.rowsSent, 0)
    assert.equal(shipped, 50)
    // The replicas are equal now, and every node will verify that.
    await cluster.time.advance(20_000)
    for (const { node } of cluster.nodes) {
      const { service } = (node as Node).repair
      const nowMs = (node as Node).clock.now()
      assert.equal(summarizePairs(service, nowMs).neverEqual, 0)
      for (const pair of pairReports(service, nowMs)) {
        assert.ok(['equal', 'running'].includes(pair.state), JSON.stringify(pair))
      }
    }
  })

  it('leaves deleted keys readable after one node has lost its disk and another one is gone', async () => {
    const cluster = await startCluster(3)
    await write(cluster, cluster.nodeAt(0), 20, 'key')
    const keys = Array.from({ length: 20 }, (_, i) => `key${i}`)
    for (const key of keys) await cluster.settle(cluster.nodeAt(0).data.delete('b', key, {}))
    // By then the tombstones are proven but still within their grace period.
    await cluster.time.advance(60_000)
    const [first, second] = cluster.nodes
    assert.ok(first !== undefined && second !== undefined)
    second.crash()
    second.replaceDisk(new Map())
    void second.start()
    assert.equal(await cluster.untilReady(60_000), true)
    await cluster.time.advance(60_000)
    first.crash()
    await cluster.time.advance(5000)
    for (const key of keys) {
      const view = await cluster.settle(cluster.nodeAt(2).data.get('b', key, {}))
      assert.notEqual(view.state, 'found')
    }
  })

  it('refills a lost disk despite high foreground latency, so that another node may fail', async () => {
    const cluster = await startCluster(4)
    await write(cluster, cluster.nodeAt(0), 50, 'key')
    await cluster.time.advance(30_000)
    // Foreground latency stays at ten times the target.
    const keepWaiting = () => {
      for (const { node } of cluster.nodes)
        for (let i = 0; i < 10; i++) node?.foreground.observe(500)
      cluster.time.schedule(keepWaiting, 200)
    }
    keepWaiting()
    await cluster.time.advance(5000)
    assert.equal(cluster.nodeAt(0).repair.governor.pace.state, 'paused')
    const [first, , last] = cluster.nodes
    last?.crash()
    last?.replaceDisk(new Map())
    void last?.start()
    assert.equal(await cluster.untilReady(60_000), true)
    await cluster.time.advance(30_000)
    first?.crash()
    await cluster.time.advance(5000)
    for (let i = 0; i < 50; i++) {
      const view = await cluster.settle(cluster.nodeAt(1).data.get('b', `key${i}`, {}))
      assert.equal(view.state, 'found')
    }
    // No node still waits for a session.
    assert.doesNotMatch(cluster.nodeAt(1).repair.governor.pace.reason ?? '', /answers no reads/)
  })

  it('deletes a row with a corrupted key and restores the original', async () => {
    const cluster = await startCluster(9)
    await write(cluster, cluster.nodeAt(0), 40, 'key')
    await cluster.time.advance(1000)
    const [victim] = cluster.nodes
    assert.ok(victim !== undefined)
    victim.crash()
    const image = victim.disk.copy()
    // Corrupt the ring position, the bucket and the key. Each moves the row from its proper position.
    for (const [i, id] of [...image.keys()].filter((id) => id.startsWith('o')).entries()) {
      const flipped = Buffer.from(id, 'latin1')
      const at = [2, 5, 11, flipped.length - 1][i % 4] ?? 0
      flipped[at] = (flipped[at] ?? 0) ^ 4
      image.set(flipped.toString('latin1'), image.get(id) ?? Buffer.alloc(0))
      image.delete(id)
    }
    victim.replaceDisk(image)
    void victim.start()
    assert.equal(await cluster.untilReady(60_000), true)
    const { keeper, trees, isReplica } = victim.node as Node
    for (const partition of partitionsHeld({ trees, isReplica }))
      await cluster.settle(keeper.verify(partition))
    assert.equal(await cluster.time.runUntil(() => isEqual(cluster), 60_000), true)
    await cluster.time.advance(60_000)
    const rows = cluster.nodes.map(({ disk }) => disk.rowsWritten('o').sort())
    assert.deepEqual(rows[0], rows[1])
    assert.equal(rows[0]?.length, 40)
  })

  it('reads the rows of each replica once in a full repair', async () => {
    const cluster = await startCluster(3, ['repair.enabled=false', 'repair.scrubPeriodMs=0'])
    await write(cluster, cluster.nodeAt(0), 30, 'k')
    await cluster.time.advance(1000)
    const { runs } = cluster.nodeAt(0).repair.service
    const { id } = runs.start({ mode: 'full', dryRun: false, partitions: null })
    await cluster.time.runUntil(() => runs.status(id).state !== 'running', 60_000)
    const { state, counters } = runs.status(id)
    assert.deepEqual([state, rowsReadByBoth(counters)], ['done', 3 * 30])
  })

  it('runs a requested repair at once while background repair is paused', async () => {
    const cluster = await startCluster(2)
    for (const { node } of cluster.nodes)
      await cluster.settle((node as Node).repair.service.pause())
    cluster.nodes[1]?.crash()
    await cluster.time.advance(5000)
    await write(cluster, cluster.nodeAt(0), 30, 'k')
    void cluster.nodes[1]?.start()
    assert.equal(await cluster.untilReady(60_000), true)
    await cluster.time.advance(20_000)
    assert.equal(isEqual(cluster), false, 'no background repair runs')
    const { runs } = cluster.nodeAt(0).repair.service
    const dry = runs.start({ mode: 'incremental', dryRun: true, partitions: null })
    await cluster.time.runUntil(() => runs.status(dry.id).state !== 'running', 60_000)
    assert.equal(runs.status(dry.id).state, 'done')
    assert.equal(runs.status(dry.id).counters.differences, 30)
    assert.equal(isEqual(cluster), false, 'a dry run ships nothing')
    const { id } = runs.start({ mode: 'full', dryRun: false, partitions: null })
    await cluster.time.runUntil(() => runs.status(id).state !== 'running', 60_000)
    const { state, reason, counters, partitions } = runs.status(id)
    assert.deepEqual([state, reason], ['done', null])
    assert.deepEqual(partitions, { done: 32, total: 32 })
    assert.deepEqual([counters.differences, counters.rowsSent, counters.rowsReceived], [30, 30, 0])
    assert.equal(isEqual(cluster), true)
  })

  it('immediately repairs writes made just before a node returned', async () => {
    const cluster = await startCluster(3)
    await write(cluster, cluster.nodeAt(0), 40, 'key')
    for (const { node } of cluster.nodes)
      await cluster.settle((node as Node).repair.service.pause())
    cluster.nodes[2]?.crash()
    await cluster.time.advance(5000)
    await write(cluster, cluster.nodeAt(0), 3, 'key')
    void cluster.nodes[2]?.start()
    assert.equal(await cluster.untilReady(1500), true)
    const { runs } = cluster.nodeAt(2).repair.service
    const { id } = runs.start({ mode: 'incremental', dryRun: false, partitions: null })
    assert.equal(
      await cluster.time.runUntil(() => runs.status(id).state !== 'running', 1000),
      true,
      'within a second'
    )
    const { state, counters } = runs.status(id)
    assert.deepEqual([state, counters.rowsReceived, isEqual(cluster)], ['done', 3, true])
    assert.ok(counters.roundTrips <= 8, `${counters.roundTrips} round trips with both others`)
  })

  it('detects rows that vanished from a disk and restores them from peers', async () => {
    const cluster = await startCluster(3)
    await write(cluster, cluster.nodeAt(0), 40, 'k')
    await cluster.time.advance(20_000)
    assert.equal(isEqual(cluster), true)
    const before = rootsOf(cluster)[0]
    const victim = cluster.nodes[2]
    assert.ok(victim)
    await cluster.settle(victim.stop())
    const image = victim.disk.copy()
    const objects = [...image.keys()].filter((key) => key.startsWith('o'))
    for (const key of objects.slice(0, 7)) image.delete(key)
    victim.disk.replace(image)
    void victim.start()
    assert.equal(await cluster.untilReady(60_000), true)
    // The trees were checkpointed before the rows vanished, so only the scrub detects the loss.
    const hasFound = () => cluster.nodeAt(2).repair.scrub.counters.leaves > 0
    assert.equal(await cluster.time.runUntil(hasFound, 60_000), true)
    const isHealed = () => rootsOf(cluster)[2] === before && isEqual(cluster)
    assert.equal(await cluster.time.runUntil(isHealed, 60_000), true)
    const { repair, keeper } = cluster.nodeAt(2)
    for (const partition of partitionsHeld(cluster.nodeAt(2))) {
      assert.deepEqual(await cluster.settle(keeper.verify(partition)), [])
    }
    await cluster.time.advance(5000)
    const received = [...repair.service.totals.byPeer.values()].map(
      ({ counters }) => counters.rowsReceived
    )
    assert.equal(
      received.reduce((sum, rows) => sum + rows, 0),
      7
    )
  })

  it('uses an idle peer while another peer is overloaded', async () => {
    const slow = ['hints.enabled=false', 'readRepair.mode=off', 'repair.intervalMs=60000']
    const cluster = new SimCluster({ seed: 1, nodes: 3, settings: slow })
    assert.equal(await cluster.start(), true)
    await cluster.time.advance(90_000)
    const [behind] = cluster.nodes
    behind?.crash()
    await cluster.time.advance(5000)
    keepUsersWaiting(cluster, 1)
    await write(cluster, cluster.nodeAt(2), 100, 'missed')
    void behind?.start()
    assert.equal(await cluster.untilReady(60_000), true)
    const isLevel = () => rootsOf(cluster)[0] === rootsOf(cluster)[2]
    assert.equal(await cluster.time.runUntil(isLevel, 60_000), true)
  })

  it('compares each key at most once for concurrent requests', async () => {
    const cluster = await startCluster(1, ['repair.enabled=false'])
    await write(cluster, cluster.nodeAt(0), 100, 'key')
    cluster.nodes[2]?.crash()
    await cluster.time.advance(5000)
    await write(cluster, cluster.nodeAt(0), 100, 'missed')
    void cluster.nodes[2]?.start()
    assert.equal(await cluster.untilReady(60_000), true)
    await cluster.time.advance(5000)
    const all = cluster.nodes.map(({ node }) => {
      const { runs } = (node as Node).repair.service
      const { id } = runs.start({ mode: 'incremental', dryRun: false, partitions: null })
      return () => runs.status(id)
    })
    const areOver = () => all.every((status) => status().state !== 'running')
    assert.equal(await cluster.time.runUntil(areOver, 600_000), true)
    for (const status of all) {
      const { keysCompared } = status().counters
      assert.ok(keysCompared > 0 && keysCompared <= 400, `${keysCompared}, with two peers`)
    }
  })

  it('repairs a single key although a replica cannot read its row', async () => {
    const cluster = await startCluster(1, ['repair.enabled=false'])
    await write(cluster, cluster.nodeAt(0), 1, 'key')
    const damaged = cluster.nodes[2]
    assert.ok(damaged)
    await cluster.settle(damaged.stop())
    const spoilt = [...damaged.disk.copy()].map(([id, bytes]): [string, Buffer] => {
      const last = bytes.length - 1
      return [
        id,
        id.startsWith('o') ? Buffer.from(bytes.map((b, i) => (i === last ? b ^ 1 : b))) : bytes
      ]
    })
    damaged.replaceDisk(new Map(spoilt))
    void damaged.start()
    assert.equal(await cluster.untilReady(60_000), true)
    await cluster.settle(
      cluster.nodeAt(0).requests.reads.repairKey(keyOf(Buffer.from('b'), Buffer.from('key0')))
    )
    assert.equal(
      storedRow((damaged.node as Node).store, keyOf(Buffer.from('b'), Buffer.from('key0')))
        ?.versions.length,
      1
    )
  })

  it('drops a damaged row that no other replica holds', async () => {
    const graces = ['tombstones.graceMs=1000']
    const cluster = await startCluster(4, graces)
    const { data } = cluster.nodeAt(0)
    await cluster.settle(data.put('b', 'k', { ...put, value: Buffer.from('v'), w: 'all' }))
    await cluster.settle(data.delete('b', 'k', { w: 'all' }))
    const holders = () => cluster.nodes.filter(({ disk }) => disk.rowsOf('o').length > 0)
    const isLast = () => holders().length === 1
    assert.equal(await cluster.time.runUntil(isLast, 120_000), true, 'two have collected it')
    assert.equal(holders()[0]?.disk.tamper('flip'), true)
    const areGone = () => holders().length === 0
    assert.equal(await cluster.time.runUntil(areGone, 120_000), true, 'the third gives it up')
    const { state, answered } = await cluster.settle(
      cluster.nodeAt(1).data.get('b', 'k', { r: 'all' })
    )
    assert.deepEqual([state, answered], ['none', 3])
  })
})
