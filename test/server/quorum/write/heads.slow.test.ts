import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { contextEntriesMax } from '../../../../core/limits.ts'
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

/** Starts a cluster that by default shortens every context to its heads, as for very old keys. */
async function oldCluster(nodes: number, settings: readonly string[], contextEntriesMax = 0) {
  const cluster = new SimCluster({ seed: 1, nodes, settings, contextEntriesMax })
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
  return view.siblings.map(({ value }) => String(value)).sort()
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

  it('is refused and not stored if no reachable node knows the heads, and it is a delete or has a condition', async () => {
    const { cluster, replicas } = await oldCluster(3, quiet)
    const [first, second, late] = replicas
    assert.ok(first && second && late)
    const next = await writtenWithout(late, first, cluster)
    first.crash()
    second.crash()
    await cluster.time.advance(20_000)
    const { data } = running(late)
    const alone = { ...put('last', next.context), r: 1, w: 1 }
    const refusal = { code: 'stale', message: /retry when the key's replicas are back/ }
    await assert.rejects(cluster.settle(data.delete('b', 'k', alone)), refusal)
    const conditional = { ...alone, conditions: { ifMatch: '*' } } as const
    await assert.rejects(cluster.settle(data.put('b', 'k', conditional)), refusal)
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

describe('a put whose heads are out of reach', () => {
  /** Each way makes a key old through its replicas. It returns the last context of a client, and the values of the key. */
  const ways = {
    async 'twelve rolling restarts'(cluster: SimCluster, replicas: readonly SimNode[]) {
      let context: string | undefined
      for (let round = 0; round <= 12; round++) {
        for (const replica of replicas) {
          if (round > 0) {
            await cluster.settle(replica.stop())
            void replica.start()
            assert.ok(await cluster.untilReady(60_000))
          }
          const request = { ...put('old', context), w: 'all' } as const
          context = (await cluster.settle(running(replica).data.put('b', 'k', request))).context
        }
      }
      return { context, values: ['old'] }
    },
    async 'forty turns of two clients'(cluster: SimCluster, [first]: readonly SimNode[]) {
      const { data } = running(first ?? assert.fail())
      const contexts: string[] = []
      for (let i = 0; i < 80; i++) {
        const request = { ...put(`old ${i}`, contexts[i % 2]), w: 'all' } as const
        contexts[i % 2] = (await cluster.settle(data.put('b', 'k', request))).context
      }
      return { context: contexts[0], values: ['old 78', 'old 79'] }
    }
  }

  for (const [way, age] of Object.entries(ways)) {
    it(`is stored by fallbacks as a sibling after ${way}`, async () => {
      const { cluster, replicas, others } = await oldCluster(5, [], contextEntriesMax)
      const [fallback, other] = others
      assert.ok(fallback && other)
      const { context, values } = await age(cluster, replicas)
      for (const replica of replicas) replica.crash()
      await cluster.time.advance(20_000)
      const blind = await cluster.settle(
        running(fallback).data.put('b', 'k', put('blind', context))
      )
      await cluster.settle(running(other).data.put('b', 'k', put('then', blind.context)))
      for (const replica of replicas) void replica.start()
      assert.ok(await cluster.untilReady(60_000))
      await cluster.time.advance(20_000)
      assert.deepEqual(await valuesOf(cluster, fallback, 'all'), [...values, 'then'])
    })
  }

  for (const route of ['coordinates', 'stamps'] as const) {
    it(`supersedes nothing if a replica that lacks them ${route} it`, async () => {
      const { cluster, replicas, others } = await oldCluster(4, quiet)
      const [first, second, late] = replicas
      const entry = route === 'stamps' ? others[0] : late
      assert.ok(first && second && late && entry)
      const next = await writtenWithout(late, first, cluster)
      first.crash()
      second.crash()
      await cluster.time.advance(20_000)
      const write = (text: string, context: string) =>
        cluster.settle(running(entry).data.put('b', 'k', { ...put(text, context), w: 1 }))
      const blind = await write('blind', next.context)
      assert.deepEqual(heldBy(late).sort(), ['blind', 'old'])
      for (const replica of [first, second]) void replica.start()
      assert.ok(await cluster.untilReady(60_000))
      await write('then', blind.context)
      assert.deepEqual(await valuesOf(cluster, first, 'all'), ['next', 'then'])
    })
  }

  it('makes no sibling while one replica that is up knows them', async () => {
    const { cluster, replicas } = await oldCluster(3, quiet)
    const [first, , late] = replicas
    assert.ok(first && late)
    const next = await writtenWithout(late, first, cluster)
    first.crash()
    await cluster.time.advance(20_000)
    await cluster.settle(running(late).data.put('b', 'k', put('last', next.context)))
    assert.deepEqual(heldBy(late), ['last'])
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
