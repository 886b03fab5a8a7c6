import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { partitionOf } from '../../../../ring/ring-position.ts'
import type { Node } from '../../../../server/node/node.ts'
import { keyOf } from '../../../../storage/rows/object-key.ts'
import { SimCluster } from '../../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../../simulator/world/sim-node.ts'
import { storedRow } from '../../../simulator/world/stored-row.ts'
import { expectMarks } from '../../../support/expect-marks.ts'

const objectKey = keyOf(Buffer.from('b'), Buffer.from('k'))
const quiet = ['repair.enabled=false', 'hints.enabled=false', 'readRepair.mode=off']
const put = (text: string, context?: string) => {
  return { value: Buffer.from(text), contentType: 'text/plain', meta: [], context, timeoutMs: 2000 }
}

/** Starts a cluster that shortens every context to its heads, as for very old keys. */
async function oldCluster(nodes: number, settings: readonly string[]) {
  const options = { contextEntriesMax: 0 }
  const cluster = new SimCluster({ seed: 1, nodes, settings, ...options })
  assert.ok(await cluster.start())
  const { ring } = cluster.nodeAt(0).cluster
  const ids = ring.replicas(partitionOf(objectKey.ringPosition, ring.partitions))
  const replicas = ids.flatMap((id) => cluster.nodes.find((node) => node.id === id) ?? [])
  const others = cluster.nodes.filter((node) => !replicas.includes(node))
  return { cluster, replicas, others }
}

function running({ node }: SimNode): Node {
  return node ?? assert.fail('the node is up')
}

function heldBy(node: SimNode): string[] {
  return (
    storedRow(running(node).store, running(node).data.checkKey('b', 'k'))?.versions.map(
      ({ value }) => String(value)
    ) ?? []
  )
}

async function valuesOf(cluster: SimCluster, { node }: SimNode, r: 'all') {
  assert.ok(node)
  const view = await cluster.settle(node.data.get('b', 'k', { r, timeoutMs: 2000 }))
  return view.siblings.map(({ value }) => String(value))
}

/** Writes twice, so that `late` misses the second write, whose context is returned. */
async function writtenWithout(late: SimNode, first: SimNode, cluster: SimCluster) {
  const old = await cluster.settle(running(first).data.put('b', 'k', { ...put('old'), w: 'all' }))
  late.crash()
  await cluster.time.advance(20_000)
  const next = await cluster.settle(running(first).data.put('b', 'k', put('next', old.context)))
  void late.start()
  assert.ok(await cluster.untilReady(60_000))
  return next
}

describe('a write whose context is shortened to its heads', () => {
  it('makes a coordinator that lacks the heads fetch them', async (t) => {
    expectMarks(t, 'a coordinator fetches the heads of a context')
    const { cluster, replicas } = await oldCluster(3, quiet)
    const [first, , late] = replicas
    assert.ok(first && late)
    const next = await writtenWithout(late, first, cluster)
    assert.deepEqual(heldBy(late), ['old'])
    await cluster.settle(running(late).data.put('b', 'k', put('last', next.context)))
    assert.deepEqual(await valuesOf(cluster, first, 'all'), ['last'])
  })

  it('is refused and not stored if no reachable node knows the heads', async () => {
    const { cluster, replicas } = await oldCluster(3, quiet)
    const [first, second, late] = replicas
    assert.ok(first && second && late)
    const next = await writtenWithout(late, first, cluster)
    first.crash()
    second.crash()
    await cluster.time.advance(20_000)
    const { data } = running(late)
    const refused = cluster.settle(data.put('b', 'k', { ...put('last', next.context), w: 1 }))
    await assert.rejects(refused, { code: 'stale' })
    assert.deepEqual(heldBy(late), ['old'])
    const read = await cluster.settle(data.get('b', 'k', { r: 1 }))
    const again = { ...put('last', read.context ?? assert.fail()), w: 1 }
    await cluster.settle(data.put('b', 'k', again))
    assert.deepEqual(heldBy(late), ['last'])
  })

  it('is coordinated by a fallback from its own hints', async () => {
    const { cluster, replicas, others } = await oldCluster(5, ['repair.enabled=false'])
    for (const replica of replicas) replica.crash()
    await cluster.time.advance(20_000)
    const [fallback] = others
    assert.ok(fallback)
    let context: string | undefined
    for (const text of ['one', 'two', 'three']) {
      const writing = running(fallback).data.put('b', 'k', put(text, context))
      context = (await cluster.settle(writing)).context
    }
    for (const replica of replicas) void replica.start()
    assert.ok(await cluster.untilReady(60_000))
    await cluster.time.advance(60_000)
    assert.deepEqual(await valuesOf(cluster, fallback, 'all'), ['three'])
  })

  it('is accepted if all replicas have collected the heads', async () => {
    const settings = ['tombstones.graceMs=0', 'repair.intervalMs=2000']
    const { cluster, replicas } = await oldCluster(3, settings)
    const [first] = replicas
    assert.ok(first)
    const { data } = running(first)
    await cluster.settle(data.put('b', 'k', { ...put('old'), w: 'all' }))
    const { context } = await cluster.settle(data.delete('b', 'k', {}))
    const isGone = () => replicas.every(({ node }) => storedRow(node?.store, objectKey) === null)
    assert.ok(await cluster.time.runUntil(isGone, 600_000))
    await cluster.time.advance(60_000)
    await cluster.settle(data.put('b', 'k', put('again', context)))
    assert.deepEqual(await valuesOf(cluster, first, 'all'), ['again'])
  })

  it('is accepted by a coordinator that has collected a head before the others', async (t) => {
    expectMarks(t, 'a coordinator fetches the heads of a context')
    const settings = ['tombstones.graceMs=0', 'repair.intervalMs=2000']
    const { cluster, replicas } = await oldCluster(3, settings)
    const [first, , late] = replicas
    assert.ok(first && late)
    t.mock.method(running(late).repair.tombstoneCollector, 'collectSome', async () => true)
    const { data } = running(first)
    const deleted = await cluster.settle(data.put('b', 'k', put('deleted')))
    await cluster.settle(data.put('b', 'k', put('seen')))
    await cluster.settle(data.delete('b', 'k', { context: deleted.context, w: 'all' }))
    assert.ok(await cluster.time.runUntil(() => heldBy(first).length === 1, 600_000))
    assert.equal(heldBy(late).length, 2, 'one replica still holds the tombstone')
    const { context } = await cluster.settle(data.get('b', 'k', { r: 'all' }))
    await cluster.settle(data.put('b', 'k', put('next', context ?? assert.fail())))
    assert.deepEqual(await valuesOf(cluster, first, 'all'), ['next'])
  })
})

describe('a shortened context and a bucket that keeps only the latest write', () => {
  const keepLatest = (node: SimNode) =>
    running(node).cluster.setBucket('b', { type: 'lww', ttlSeconds: null, r: null, w: null })

  it('is accepted by a replica that is alone and lacks the heads, if it comes from an lww bucket', async () => {
    const { cluster, replicas } = await oldCluster(3, quiet)
    const [first, second, late] = replicas
    assert.ok(first && second && late)
    keepLatest(first)
    await cluster.time.advance(10_000)
    const next = await writtenWithout(late, first, cluster)
    first.crash()
    second.crash()
    await cluster.time.advance(20_000)
    await cluster.settle(running(late).data.put('b', 'k', { ...put('last', next.context), w: 1 }))
    assert.deepEqual(heldBy(late), ['last'])
  })
})
