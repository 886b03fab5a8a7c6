import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { partitionsHeld } from '../../../server/admin/trees-report.ts'
import type { Node } from '../../../server/node/node.ts'
import { quarantineKey } from '../../simulator/checks/quarantine-check.ts'
import { bucket } from '../../simulator/workload/written-values.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import { listPage } from '../../support/list-page.ts'

const settings = (graceMs = 1000) => [
  'hints.enabled=false',
  'repair.intervalMs=2000',
  'cluster.heartbeatMs=500',
  `tombstones.graceMs=${graceMs}`
]
const put = { contentType: 'text/plain', meta: [] }
const keys = ['a', 'b', 'c', 'd', 'e']
const waitLimitMs = 120_000

async function startCluster(seed: number, graceMs?: number): Promise<SimCluster> {
  const cluster = new SimCluster({ seed, nodes: 3, settings: settings(graceMs) })
  assert.equal(await cluster.start(), true, 'the cluster gets ready')
  return cluster
}

async function writeAll(cluster: SimCluster, ttlSeconds?: number): Promise<void> {
  const node = cluster.nodeAt(0)
  for (const key of keys) {
    const value = Buffer.from(`value of ${key}`)
    await cluster.settle(node.data.put('bucket', key, { ...put, value, w: 'all', ttlSeconds }))
  }
}

async function deleteAll(cluster: SimCluster): Promise<void> {
  const node = cluster.nodeAt(1)
  for (const key of keys) {
    const { context } = await cluster.settle(node.data.get('bucket', key, {}))
    await cluster.settle(node.data.delete('bucket', key, { context: context ?? undefined }))
  }
}

const collectedBy = ({ node }: { readonly node: Node | null }) =>
  node?.repair.tombstoneCollector.counts.collected ?? 0
const allCollected = (cluster: SimCluster) =>
  cluster.nodes.every((node) => collectedBy(node) === keys.length)

/** Whether a reported write is still unproven. */
function isHeldUp(node: Node): boolean {
  return partitionsHeld(node).some((partition) => {
    const { pairsWithoutProof, laggingPairs } = node.replica.watermarks.lag.pairsIn(partition)
    return pairsWithoutProof.length + laggingPairs.length > 0
  })
}

const rootsOf = ({ node }: { readonly node: Node | null }) =>
  node === null
    ? undefined
    : partitionsHeld(node).map((partition) => node.trees.root(partition).toHex())

/** The distinct states that the nodes return for the keys. */
async function statesOf(cluster: SimCluster): Promise<string[]> {
  const states: string[] = []
  for (let index = 0; index < 3; index++) {
    for (const key of keys) {
      const view = await cluster.settle(cluster.nodeAt(index).data.get('bucket', key, { r: 'one' }))
      states.push(view.state)
    }
  }
  return [...new Set(states)]
}

describe('tombstones in a simulated cluster', () => {
  it('are kept while a replica is down, and collected everywhere once all are proven', async () => {
    const cluster = await startCluster(1)
    await writeAll(cluster)
    cluster.nodes[2]?.crash()
    await cluster.time.advance(5000)
    await deleteAll(cluster)
    await cluster.time.advance(60_000)
    assert.deepEqual(cluster.nodes.map(collectedBy), [0, 0, 0])
    assert.deepEqual(cluster.nodeAt(0).repair.tombstoneCollector.counts.notProven, keys.length)
    void cluster.nodes[2]?.start()
    assert.equal(await cluster.untilReady(60_000), true)
    // The replica that returns receives only the tombstones that the others still keep.
    const { trees, isReplica } = cluster.nodeAt(2)
    const isDone = await cluster.time.runUntil(
      () =>
        cluster.nodes.slice(0, 2).every((node) => collectedBy(node) === keys.length) &&
        partitionsHeld({ trees, isReplica }).every((partition) => trees.keysIn(partition) === 0),
      waitLimitMs
    )
    assert.equal(isDone, true, 'all tombstones go')
    assert.deepEqual(await statesOf(cluster), ['none'])
    for (const node of cluster.nodes) await cluster.settle(node.stop())
  })

  it('are given to a new disk as long as the others keep them', async () => {
    const cluster = await startCluster(5, 3_600_000)
    await writeAll(cluster)
    await deleteAll(cluster)
    const hasAll = ({ node }: { readonly node: Node | null }) =>
      node?.repair.tombstoneCollector.counts.waitingForGrace === keys.length
    const isProven = () => cluster.nodes.every(({ node }) => node !== null && !isHeldUp(node))
    const isReady = () => isProven() && cluster.nodes.every(hasAll)
    assert.equal(await cluster.time.runUntil(isReady, waitLimitMs), true)
    const [first, , third] = cluster.nodes
    assert.ok(first && third)
    await cluster.settle(third.stop())
    third.replaceDisk(new Map())
    void third.start()
    assert.equal(await cluster.time.runUntil(() => hasAll(third), waitLimitMs), true)
    assert.deepEqual(rootsOf(third), rootsOf(first))
    for (const node of cluster.nodes) await cluster.settle(node.stop())
  })

  it('do not block the repair of an old disk that holds expired values', async () => {
    const cluster = await startCluster(6, 60_000)
    await writeAll(cluster, 200)
    await cluster.time.advance(20_000)
    const [, , third] = cluster.nodes
    const before = third?.disk.copy()
    assert.ok(third && before)
    await deleteAll(cluster)
    assert.equal(await cluster.time.runUntil(() => allCollected(cluster), waitLimitMs), true)
    await cluster.time.advance(201_000 - cluster.time.nowMs)
    await cluster.settle(third.stop())
    third.replaceDisk(before)
    void third.start()
    assert.equal(await cluster.untilReady(60_000), true)
    await cluster.time.advance(20_000)
    assert.equal(cluster.nodeAt(2).replica.standings.partitionsBehind, 0)
    for (const node of cluster.nodes) await cluster.settle(node.stop())
  })

  it('hold for reads from a node that has just returned with an old disk', async () => {
    const cluster = await startCluster(3)
    await writeAll(cluster)
    const [, , third] = cluster.nodes
    const before = third?.disk.copy()
    assert.ok(third && before)
    await deleteAll(cluster)
    assert.equal(await cluster.time.runUntil(() => allCollected(cluster), waitLimitMs), true)
    await cluster.settle(third.stop())
    third.replaceDisk(before)
    void third.start()
    assert.equal(await cluster.time.runUntil(() => third.node !== null, 60_000), true)
    const shown: string[] = []
    for (const key of Array.from({ length: 40 }, () => keys).flat()) {
      const reads = [2, 0].map((index) => cluster.nodeAt(index).data.get('bucket', key, { r: 1 }))
      const answers = await cluster.settle(Promise.allSettled(reads))
      for (const answer of answers) {
        shown.push(answer.status === 'fulfilled' ? answer.value.state : 'no answer')
      }
      await cluster.time.advance(10)
    }
    assert.deepEqual(
      [...new Set(shown)].filter((state) => state !== 'no answer'),
      ['none']
    )
    assert.equal(shown.at(-2), 'none', 'it answers in the end')
    for (const node of cluster.nodes) await cluster.settle(node.stop())
  })

  it('hold for listings from a node with an old disk', async () => {
    const cluster = await startCluster(3)
    await writeAll(cluster)
    await cluster.time.advance(20_000)
    const [, , third] = cluster.nodes
    const before = third?.disk.copy()
    assert.ok(third && before)
    await deleteAll(cluster)
    assert.equal(await cluster.time.runUntil(() => allCollected(cluster), waitLimitMs), true)
    await cluster.settle(third.stop())
    third.replaceDisk(before)
    void third.start()
    assert.equal(await cluster.time.runUntil(() => third.node !== null, 60_000), true)
    const range = {
      bucket: Buffer.from('bucket'),
      start: Buffer.of(),
      end: Buffer.of(),
      reverse: false
    }
    const listed = new Set<string>()
    let lastStatus = ''
    for (let i = 0; i < 100; i++) {
      const page = listPage(cluster.nodeAt(2), 'bucket', { r: 1, timeoutMs: 2000 })
      const [answer] = await cluster.settle(Promise.allSettled([page]))
      lastStatus = answer.status
      if (answer.status === 'fulfilled') for (const key of answer.value.keys) listed.add(key)
      const how = { limit: 10, nowMs: cluster.nodeAt(0).clock.now(), hintsFor: [], withDead: false }
      const ask = {
        kind: 'listKeys',
        ...range,
        ...how,
        senders: [],
        objectBytes: 0,
        withDetails: false,
        workMs: 0
      } as const
      const outcome = await cluster.settle(cluster.nodeAt(0).peers.ask('n3', 'bulk', ask, 2000))
      for (const { key, live } of outcome.kind === 'keysListed' ? outcome.keys : []) {
        if (live) listed.add(`${key} to a peer`)
      }
      await cluster.time.advance(20)
    }
    assert.deepEqual([...listed], [])
    assert.equal(lastStatus, 'fulfilled', 'it answers in the end')
    for (const node of cluster.nodes) await cluster.settle(node.stop())
  })

  it('do not make a context stale by being collected', async () => {
    const cluster = new SimCluster({ seed: 4, nodes: 5, settings: settings() })
    assert.equal(await cluster.start(), true)
    const node = cluster.nodeAt(0)
    const written = await cluster.settle(
      node.data.put('bucket', 'a', { ...put, value: Buffer.from('a') })
    )
    const { context } = await cluster.settle(node.data.delete('bucket', 'a', written))
    const read = (index: number) =>
      cluster.settle(cluster.nodeAt(index).data.get('bucket', 'a', { context }))
    assert.equal((await read(3)).state, 'deleted')
    const isGone = () =>
      cluster.nodes.reduce((sum, each) => sum + collectedBy(each), 0) === 3 &&
      cluster.nodes.every((each) => each.node?.lifecycle.isReady)
    assert.equal(await cluster.time.runUntil(isGone, waitLimitMs), true)
    for (const index of cluster.nodes.keys()) assert.equal((await read(index)).state, 'none')

    // An unreachable replica may hold the version that the reader saw.
    const holder = cluster.nodes.find((each) => collectedBy(each) === 1)
    holder?.crash()
    await cluster.time.advance(10_000)
    const other = cluster.nodes.findIndex((each) => each !== holder)
    await assert.rejects(read(other), { code: 'stale' })
    for (const each of cluster.nodes) if (each !== holder) await cluster.settle(each.stop())
  })

  it('hold after collection if a disk from before the delete returns', async () => {
    const cluster = await startCluster(2)
    await writeAll(cluster)
    await cluster.time.advance(20_000)
    const [, , third] = cluster.nodes
    const before = third?.disk.copy()
    assert.ok(third && before)
    const etags = new Map<string, string>()
    for (const key of keys) {
      const { etag } = await cluster.settle(cluster.nodeAt(0).data.get('bucket', key, {}))
      etags.set(key, etag)
    }
    await deleteAll(cluster)
    assert.equal(await cluster.time.runUntil(() => allCollected(cluster), waitLimitMs), true)
    await cluster.settle(third.stop())
    third.replaceDisk(before)
    void third.start()
    assert.equal(await cluster.untilReady(60_000), true)
    await cluster.time.advance(60_000)
    assert.deepEqual(await statesOf(cluster), ['none'])
    const quarantined = await cluster.settle(cluster.nodeAt(2).quarantine.list(100))
    assert.deepEqual(quarantined.map(({ key }) => key).sort(), keys)
    for (const { key, etag } of quarantined) assert.equal(etag, etags.get(key), 'as it was read')
    assert.equal(cluster.nodeAt(2).replica.standings.partitionsBehind, 0)

    const [one] = quarantined
    assert.ok(one)
    const { quarantine } = cluster.nodeAt(2)
    // Two concurrent requests restore it once.
    await cluster.settle(Promise.all([one, one].map(({ id }) => quarantine.restore(id))))
    // So do consecutive requests to two nodes that both quarantined it.
    const holders = async () => {
      const nodes = cluster.nodes.flatMap(({ node }) => node ?? [])
      const entries = await Promise.all(nodes.map(({ replica }) => replica.quarantine.get(one.id)))
      return nodes.filter((_, i) => entries[i] !== null).map((node) => node.quarantine)
    }
    const others = await cluster.settle(holders())
    assert.ok(others.length > 0)
    for (const other of others) await cluster.settle(other.restore(one.id))
    assert.equal((await cluster.settle(holders())).length, 0)
    const restored = await cluster.settle(cluster.nodeAt(0).data.get('bucket', one.key, {}))
    assert.deepEqual(
      restored.siblings.map(({ value }) => String(value)),
      [`value of ${one.key}`]
    )
    for (const node of cluster.nodes) await cluster.settle(node.stop())
  })

  it('allow restoring a value although an equal one with an earlier expiry exists', async () => {
    const cluster = await startCluster(7)
    const { data, quarantine } = cluster.nodeAt(0)
    const value = Buffer.from('a')
    const write = (ttlSeconds: number) =>
      cluster.settle(data.put(bucket, 'a', { ...put, value, w: 'all', ttlSeconds }))
    await write(3600)
    await quarantineKey(cluster, 'a')
    await write(60)
    const [entry] = await cluster.settle(quarantine.list(1))
    assert.ok(entry)
    await cluster.settle(quarantine.restore(entry.id))
    await cluster.time.advance(120_000)
    const { siblings } = await cluster.settle(data.get(bucket, 'a', {}))
    assert.deepEqual(
      siblings.map((sibling) => String(sibling.value)),
      ['a']
    )
    for (const node of cluster.nodes) await cluster.settle(node.stop())
  })
})
