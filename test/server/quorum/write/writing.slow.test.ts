import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { changeBucket } from '../../../../server/data/change-bucket.ts'
import { beginDrain } from '../../../../server/node/node.ts'
import type { ForwardedWrite, Outcome } from '../../../../server/peers/requests.ts'
import { failureReasonOf } from '../../../../server/quorum/peer-outcome.ts'
import { keyOf } from '../../../../storage/rows/object-key.ts'
import { hashContent, type Version } from '../../../../storage/versions/version.ts'
import { makeActor } from '../../../../storage/versions/version-vector.ts'
import { SimCluster } from '../../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../../simulator/world/sim-node.ts'
import { storedRow } from '../../../simulator/world/stored-row.ts'
import { expectMarks } from '../../../support/expect-marks.ts'

const objectKey = keyOf(Buffer.from('b'), Buffer.from('k'))
const request = { contentType: 'text/plain', meta: [], value: Buffer.from('x'), timeoutMs: 2000 }

/** Starts five nodes whose disks can be slowed down. The first is a replica of the key. */
async function clusterWithDisks() {
  const diskMs = { min: 0.1, max: 0.5 }
  const cluster = new SimCluster({ seed: 1, nodes: 5, settings: ['repair.enabled=false'], diskMs })
  assert.ok(await cluster.start(60_000))
  const ids = cluster.nodeAt(0).cluster.ring.replicas((objectKey.ringPosition[0] ?? 0) >> 4)
  const replicas = ids.flatMap((id) => cluster.nodes.find((node) => node.id === id) ?? [])
  const [first] = replicas
  assert.ok(first?.node)
  return { cluster, replicas, first: first.node, diskMs }
}

it('a delete without a context covers versions that its coordinator lacks', async () => {
  const settings = ['repair.enabled=false', 'hints.enabled=false', 'readRepair.mode=off']
  const cluster = new SimCluster({ seed: 1, nodes: 3, settings })
  assert.ok(await cluster.start())
  const [back] = cluster.nodes
  back?.crash()
  await cluster.time.advance(5000)
  await cluster.settle(cluster.nodeAt(1).data.put('b', 'k', request))
  void back?.start()
  assert.ok(await cluster.untilReady(60_000))
  await cluster.settle(cluster.nodeAt(0).data.delete('b', 'k', {}))
  const { state } = await cluster.settle(cluster.nodeAt(1).data.get('b', 'k', { r: 'all' }))
  assert.equal(state, 'deleted')
})

/** A version whose causal context has 900 incarnations, of the 1024 allowed. */
function longSibling(name: string): Version {
  const value = Buffer.from(name)
  const payload = {
    ...{ tombstone: false, contentType: 'text/plain', meta: [], value, size: value.length },
    ...{ timeMs: Date.UTC(2026, 0, 1), expiresAtMs: 0 }
  }
  const actor = (i: number) => makeActor(`${name}${String(i).padStart(7, '0')}`, 1)
  const dot = { actor: actor(900), counter: 1 }
  const causalContext = new Map(Array.from({ length: 900 }, (_, i) => [actor(i), 1] as const))
  return { ...payload, dot, causalContext, contentHash: hashContent(dot, payload) }
}

it('a delete without a context works even if the causal context is too large for a token', async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 3 })
  assert.ok(await cluster.start())
  for (const { node } of cluster.nodes) {
    for (const name of ['x', 'y']) {
      const received = node?.replica.local.receive(objectKey, [longSibling(name)], null)
      await cluster.settle(received ?? assert.fail())
    }
  }
  const { data } = cluster.nodeAt(0)
  assert.equal((await cluster.settle(data.get('b', 'k', { r: 'all' }))).siblings.length, 2)
  await cluster.settle(data.delete('b', 'k', {}))
  assert.equal((await cluster.settle(data.get('b', 'k', { r: 'all' }))).state, 'deleted')
})

describe('a write to a node whose disk hangs', () => {
  for (const w of [1, 'all'] as const) {
    it(`times out with w=${w}, and is stored once the disk recovers`, async () => {
      const { cluster, first, diskMs } = await clusterWithDisks()
      const beganMs = cluster.time.nowMs
      diskMs.min = diskMs.max = 90_000
      const writing = cluster.settle(first.data.put('b', 'k', { ...request, w }), 600_000)
      await assert.rejects(writing, { code: 'timeout' })
      assert.equal(Math.round(cluster.time.nowMs - beganMs), request.timeoutMs)
      diskMs.min = diskMs.max = 1
      await cluster.time.advance(180_000)
      const { siblings } = await cluster.settle(first.data.get('b', 'k', { r: 'all' }))
      assert.deepEqual(
        siblings.map(({ value }) => String(value)),
        ['x']
      )
    })
  }

  it('times out without sending hints to fallbacks', async () => {
    const { cluster, replicas, first, diskMs } = await clusterWithDisks()
    const gone = replicas.slice(1)
    for (const node of gone) node.crash()
    const noticed = () => gone.every(({ id }) => !first.peers.isUp(id))
    assert.ok(await cluster.time.runUntil(noticed, 60_000))
    const beganMs = cluster.time.nowMs
    diskMs.min = diskMs.max = 90_000
    const writing = cluster.settle(first.data.put('b', 'k', { ...request, w: 2 }), 600_000)
    await assert.rejects(writing, { code: 'timeout' })
    assert.equal(Math.round(cluster.time.nowMs - beganMs), request.timeoutMs)
  })
})

describe('a write whose first coordinator was paused', () => {
  for (const [when, timeoutMs, laterMs] of [
    ['until after its timeout', request.timeoutMs, 10_000],
    ['for less than its timeout', 60_000, 0]
  ] as const) {
    it(`${when}, does not become a sibling of a later write`, async () => {
      const { cluster, replicas } = await clusterWithDisks()
      const [first] = replicas
      const other = cluster.nodes.findIndex((node) => !replicas.includes(node))
      const { data } = cluster.nodeAt(other)
      await cluster.time.advance(1000)
      first?.pause()
      assert.ok(first?.isPaused)
      const beganMs = cluster.time.nowMs
      const old = { ...request, value: Buffer.from('old'), w: 1, timeoutMs }
      const seen = (await cluster.settle(data.put('b', 'k', old))).context
      await cluster.time.advance(laterMs)
      const { context } = await cluster.settle(data.put('b', 'k', { ...request, context: seen }))
      assert.equal(cluster.time.nowMs > beganMs + timeoutMs, laterMs > 0)
      first?.resume()
      await cluster.time.advance(20_000)
      const { siblings } = await cluster.settle(data.get('b', 'k', { r: 'all', context }))
      assert.deepEqual(
        siblings.map(({ value }) => String(value)),
        ['x']
      )
    })
  }
})

describe('a write whose node is paused after checking that the client waits', () => {
  for (const [where, isReplica] of [
    ['where that coordinates it', true],
    ['where that passes it on', false]
  ] as const) {
    it(`is refused, ${where}, and supersedes nothing`, async () => {
      const { cluster, replicas, first } = await clusterWithDisks()
      const properties = { type: 'lww', ttlSeconds: null, r: null, w: null } as const
      await cluster.settle(changeBucket(first, 'b', properties))
      await cluster.time.advance(5000)
      const mayStop = (node: SimNode) => replicas.includes(node) === isReplica
      const stopped = cluster.nodes.find(mayStop) ?? assert.fail()
      const elsewhere = cluster.nodes.find((node) => node !== stopped)?.node ?? assert.fail()
      const { clock, data } = stopped.node ?? assert.fail()
      const wantedMs = clock.monotonic()
      stopped.pause()
      await cluster.time.advance(5000)
      await cluster.settle(elsewhere.data.put('b', 'k', request))
      stopped.resume()
      assert.ok(await cluster.untilReady(60_000))
      const old = { ...request, value: Buffer.from('old'), timeoutMs: 60_000 }
      const late = cluster.settle(data.put('b', 'k', { ...old, stillWanted: async () => wantedMs }))
      await assert.rejects(late, { code: 'overloaded', details: { stored: false } })
      await cluster.time.advance(20_000)
      const { siblings } = await cluster.settle(elsewhere.data.get('b', 'k', { r: 'all' }))
      assert.deepEqual(
        siblings.map(({ value }) => String(value)),
        ['x']
      )
      await cluster.settle(data.put('b', 'k', old))
    })
  }
})

describe('a write forwarded right after two nodes connect', () => {
  for (const how of ['is paused', 'is reached slowly'] as const) {
    it(`is not stored late by a node that ${how}`, async (t) => {
      expectMarks(t, 'a forwarded write arrives too late')
      const { cluster, replicas } = await clusterWithDisks()
      const [first = assert.fail()] = replicas
      const other = cluster.nodes.find((node) => !replicas.includes(node)) ?? assert.fail()
      await cluster.settle(other.stop())
      // All links come up at once, because a replica that has answered a ping would be preferred.
      for (const { id } of replicas)
        cluster.network.setLatency(other.id, id, { minMs: 20, maxMs: 20 })
      void other.start()
      const hasReached = () => replicas.every(({ id }) => other.node?.peers.isUp(id))
      assert.ok(await cluster.time.runUntil(hasReached, 60_000))
      if (how === 'is paused') first.pause()
      else cluster.network.setLatency(other.id, first.id, { minMs: 2500, maxMs: 2500 })
      const { data } = other.node ?? assert.fail()
      const old = { ...request, value: Buffer.from('old'), w: 1 }
      const { context, coordinator } = await cluster.settle(data.put('b', 'k', old))
      assert.notEqual(coordinator, first.id)
      await cluster.settle(data.delete('b', 'k', { context }))
      await cluster.time.advance(2000)
      first.resume()
      await cluster.time.advance(20_000)
      cluster.network.setLatency(other.id, first.id, { minMs: 1, maxMs: 1 })
      const { siblings } = await cluster.settle(data.get('b', 'k', { r: 'all' }))
      assert.deepEqual(siblings, [])
    })
  }
})

/** Pauses a node in the middle of a delete, and checks that the delete fails and spares a write from the pause. */
async function pauseDelete(timeoutMs: number, pauseMs: number, code: string): Promise<void> {
  const latencyMs = { minMs: 50, maxMs: 50 }
  const cluster = new SimCluster({ seed: 1, nodes: 3, latencyMs })
  assert.ok(await cluster.start(60_000))
  const [first] = cluster.nodes
  const [here, elsewhere] = [cluster.nodeAt(0), cluster.nodeAt(1).data]
  const properties = { type: 'lww', ttlSeconds: null, r: null, w: null } as const
  await cluster.settle(changeBucket(here, 'b', properties))
  await cluster.settle(here.data.put('b', 'k', { ...request, w: 'all' }))
  const givenUp = assert.rejects(here.data.delete('b', 'k', { timeoutMs }), { code })
  // The delete is now reading the key.
  await cluster.time.advance(20)
  first?.pause()
  await cluster.time.advance(pauseMs)
  await cluster.settle(elsewhere.put('b', 'k', { ...request, value: Buffer.from('new') }))
  first?.resume()
  await cluster.settle(givenUp)
  await cluster.time.advance(30_000)
  const { siblings } = await cluster.settle(elsewhere.get('b', 'k', { r: 'all' }))
  assert.deepEqual(
    siblings.map(({ value }) => String(value)),
    ['new']
  )
}

it('a delete that times out during a pause does not remove later writes', () =>
  pauseDelete(2000, 30_000, 'timeout'))

it('a delete with time left after a pause does not remove later writes', async (t) => {
  expectMarks(t, 'a write is not started after a pause')
  await pauseDelete(60_000, 2500, 'overloaded')
})

it('a write is not forwarded to a stopping replica', async () => {
  const { cluster, replicas, first } = await clusterWithDisks()
  const outsider = cluster.nodes.find((node) => !replicas.includes(node))?.node
  assert.ok(outsider)
  beginDrain(first)
  await cluster.time.advance(100)
  const writing = outsider.data.put('b', 'k', request)
  await cluster.settle(replicas[0]?.stop() ?? assert.fail())
  assert.equal((await cluster.settle(writing)).coordinator, replicas[1]?.id)
})

it('a write is forwarded to the next replica if the first cannot reach its peers', async () => {
  const { cluster, replicas } = await clusterWithDisks()
  const [first, ...others] = replicas
  for (const { id } of others) cluster.network.cut(first?.id ?? '', id)
  const isCutOff = () => others.every(({ id }) => first?.node?.peers.isUp(id) === false)
  assert.ok(await cluster.time.runUntil(isCutOff, 60_000))
  const other = cluster.nodes.findIndex((node) => !replicas.includes(node))
  const put = { ...request, sloppy: false }
  const { coordinator } = await cluster.settle(cluster.nodeAt(other).data.put('b', 'k', put))
  assert.ok(others.some(({ id }) => id === coordinator))
})

it('a forwarded write reports its expiry', async () => {
  const { cluster, replicas, first } = await clusterWithDisks()
  const { data } = cluster.nodes.find((node) => !replicas.includes(node))?.node ?? first
  assert.notEqual(data, first.data)
  const put = { ...request, w: 'all' } as const
  const { expiresAtMs } = await cluster.settle(data.put('b', 'k', { ...put, ttlSeconds: 60 }))
  const { siblings } = await cluster.settle(first.data.get('b', 'k', {}))
  assert.ok(siblings.some((version) => version.expiresAtMs === expiresAtMs))
  assert.equal((await cluster.settle(data.put('b', 'k', put))).expiresAtMs, 0)
})

it('a malformed forwarded write leaves no unreadable row', async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 2, settings: ['replication.n=2'] })
  assert.ok(await cluster.start())
  const { data, peers } = cluster.nodeAt(0)
  const { store } = cluster.nodeAt(1)
  await cluster.settle(data.put('b', 'k', request))
  const passedOn = (
    content: Pick<ForwardedWrite, 'contentType' | 'meta'> & Partial<ForwardedWrite>
  ) => {
    const { bucket, key } = objectKey
    const body: ForwardedWrite = {
      ...{ kind: 'coordinate', bucket, key, tombstone: false, value: Buffer.from('y'), ttlMs: 0 },
      ...{ context: Buffer.of(0, 0, 0), coversAllHeld: true, writeQuorum: 'one' },
      ...{ timeoutMs: 1000, returnObject: false, strict: false, asFallback: false },
      ...{ stamp: Buffer.of(), patch: Buffer.of() },
      ...{ localRegion: '', notAfterMs: 1e12, headsOnly: false },
      ...{ expiresAtMs: 0, siblings: [], ...content }
    }
    const outcome = new Promise<Outcome>((done) => peers.request('n2', 'small', body, 1000, done))
    return cluster.settle(outcome)
  }
  const numbered = Array.from({ length: 40 }, (_, i) => [`x-meta-${i + 10}`, ''] as const)
  const contents = [
    { contentType: '', meta: numbered },
    { contentType: '', meta: [...numbered.slice(0, 2)].reverse() },
    { contentType: 'x'.repeat(300), meta: [] },
    { contentType: '', meta: [], siblings: [{ ...request, meta: numbered, expiresAtMs: 0 }] }
  ]
  for (const content of contents) {
    const outcome = await passedOn(content)
    // A frame with too many meta entries is refused while it is decoded.
    const isTooLong = [content, ...(content.siblings ?? [])].some(({ meta }) => meta === numbered)
    assert.equal(failureReasonOf(outcome), isTooLong ? 'lost' : 'bad_request')
    await cluster.time.advance(3000)
    assert.equal(String(storedRow(store, objectKey)?.versions[0]?.value), 'x')
  }
  assert.equal(
    (await passedOn({ contentType: 'a/b', meta: numbered.slice(0, 2) })).kind,
    'coordinated'
  )
})

it('the estimate of a peer clock stays accurate after a slow heartbeat', async () => {
  const cluster = new SimCluster({ seed: 1, nodes: 2, settings: ['replication.n=2'] })
  assert.ok(await cluster.start())
  await cluster.time.advance(10_000)
  const [, second] = cluster.nodes
  assert.ok(second?.node)
  const { clock } = second.node
  const aheadMs = () => cluster.nodeAt(0).peers.clockOf(second.id) - clock.monotonic()
  second.pause()
  await cluster.time.advance(2500)
  second.resume()
  for (let i = 0; i < 50; i++) {
    await cluster.time.advance(100)
    // The deadline of a forwarded write uses this estimate, so it must never be ahead.
    assert.ok(aheadMs() <= 0 && aheadMs() > -100, `${aheadMs()} ms`)
  }
})

describe('a single node with N=3', () => {
  it('reports the missing nodes to a request that asks for two replicas, and serves the others', async () => {
    const cluster = new SimCluster({ seed: 1, nodes: 1 })
    assert.ok(await cluster.start(60_000))
    const { data } = cluster.nodeAt(0)
    const alone = {
      code: 'quorum_unavailable',
      message: /needs 2 replicas.*\(there are no more nodes/
    }
    await assert.rejects(cluster.settle(data.put('b', 'k', { ...request, w: 2 })), alone)
    await assert.rejects(cluster.settle(data.get('b', 'k', { r: 2 })), alone)
    await cluster.settle(data.put('b', 'k', request))
    const { siblings } = await cluster.settle(data.get('b', 'k', {}))
    assert.equal(siblings.length, 1)
  })
})
