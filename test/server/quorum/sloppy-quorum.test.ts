import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import fc from 'fast-check'
import type { Quorum } from '../../../ring/quorum.ts'
import { ReadTally } from '../../../server/quorum/read/read-tally.ts'
import { Fallbacks, planFallbacks } from '../../../server/quorum/sloppy-quorum.ts'
import { WriteTally } from '../../../server/quorum/write/write-tally.ts'
import { hashObject } from '../../../storage/versions/version.ts'
import { lawRuns } from '../../core/law-runs.ts'
import { keyOf, memoryDatabase, openStore, put, writeOf } from '../../storage/open-store.ts'

const replicas = ['a', 'b', 'c']
const others = ['d', 'e', 'f']

const quorumOf = (needed: number): Quorum => [{ replicas, needed }]

/** Acknowledgements and failures of replicas and fallbacks during one write. */
const events = fc.array(
  fc.record({
    kind: fc.constantFrom('acknowledged', 'failed', 'fallback'),
    replica: fc.constantFrom(...replicas),
    node: fc.constantFrom(...others)
  }),
  { maxLength: 20 }
)

describe('a write with fallbacks', () => {
  it('counts each node and each replica once', () => {
    const law = fc.property(events, fc.integer({ min: 1, max: 3 }), (list, needed) => {
      const tally = new WriteTally(replicas, quorumOf(needed))
      const acknowledging = new Set<string>()
      for (const { kind, replica, node } of list) {
        const decision =
          kind === 'fallback' ? tally.addFallback(replica, node) : tally.add(replica, kind)
        if (kind === 'acknowledged') acknowledging.add(replica)
        if (kind === 'fallback') acknowledging.add(node)
        assert.ok(tally.acknowledged <= acknowledging.size, 'no node counts twice')
        assert.ok(tally.acknowledged <= replicas.length && tally.hinted <= tally.acknowledged)
        if (decision === 'acknowledged') assert.ok(tally.acknowledged >= needed)
      }
    })
    fc.assert(law, lawRuns(1000))
  })

  it('is acknowledged by one replica and one fallback, and reports the hint', () => {
    const tally = new WriteTally(replicas, quorumOf(2))
    assert.equal(tally.add('a', 'acknowledged'), 'wait')
    assert.equal(tally.addFallback('b', 'd'), 'acknowledged')
    assert.deepEqual([tally.acknowledged, tally.hinted], [2, 1])
  })

  it('does not count one fallback for two replicas', () => {
    const tally = new WriteTally(replicas, quorumOf(2))
    tally.addCoordinatorHints()
    tally.addFallback('a', 'd')
    assert.equal(tally.addFallback('b', 'd'), 'wait')
    assert.equal(tally.addFallback('a', 'e'), 'wait')
    assert.equal(tally.addFallback('b', 'e'), 'acknowledged')
  })

  it('needs a copy on a replica or the coordinator besides hints on peers', () => {
    const standsOnReplica = new WriteTally(replicas, quorumOf(2))
    standsOnReplica.addFallback('a', 'd')
    assert.equal(standsOnReplica.addFallback('b', 'e'), 'wait')
    assert.equal(standsOnReplica.add('c', 'acknowledged'), 'acknowledged')
    const standsOnCoordinator = new WriteTally(replicas, quorumOf(2))
    standsOnCoordinator.addFallback('a', 'd')
    standsOnCoordinator.addFallback('b', 'e')
    assert.equal(standsOnCoordinator.addCoordinatorHints(), 'acknowledged')
  })

  it('fails if only hints on peers exist and no replica can still answer', () => {
    const tally = new WriteTally(replicas, quorumOf(2))
    assert.equal(tally.addFallback('b', 'x'), 'wait')
    assert.equal(tally.addFallback('c', 'y'), 'wait')
    assert.equal(tally.add('a', 'failed'), 'failed')
  })
})

describe('a read with fallbacks', () => {
  const nothing = { kind: 'versions', versions: [], objectHash: hashObject([]) } as const

  it('counts their answers and does not repair the replicas they replace', async () => {
    const { store } = await openStore(await memoryDatabase())
    const key = keyOf('k')
    const { versions } = put(store, key, writeOf('new')).result
    const newest = { kind: 'versions', versions, objectHash: hashObject(versions) } as const
    const tally = new ReadTally(replicas, quorumOf(2), 'siblings')
    tally.start(true)
    tally.add('a', newest)
    tally.add('b', nothing, true)
    assert.equal(tally.add('c', nothing).kind, 'answer')
    assert.deepEqual([tally.answered, tally.stale(tally.merged())], [3, ['c']])
  })

  it('does not let one overtake a replica, which may have an older write', () => {
    for (const last of [nothing, { kind: 'unreachable' } as const]) {
      const tally = new ReadTally(replicas, quorumOf(2), 'siblings')
      tally.start(true)
      tally.add('a', nothing)
      assert.equal(tally.add('b', nothing, true).kind, 'wait')
      assert.equal(tally.add('c', last).kind, 'answer')
    }
  })

  it('asks the replicas of every layout before it counts one', () => {
    const joint = [...quorumOf(2), { replicas: ['a', 'd', 'b'], needed: 2 }]
    const tally = new ReadTally(['a', 'd', 'b', 'c', 'far'], joint, 'siblings')
    assert.deepEqual(tally.start(false), ['a', 'b'])
    tally.add('a', nothing)
    assert.deepEqual(tally.add('b', nothing, true), { kind: 'ask', replicas: ['d', 'c'] })
  })

  it('reports not found only if a replica answered', () => {
    const tally = new ReadTally(replicas, quorumOf(2), 'siblings')
    tally.start(false)
    tally.add('a', nothing, true)
    assert.deepEqual(tally.add('b', nothing, true), { kind: 'ask', replicas: ['c'] })
    assert.deepEqual(tally.add('c', nothing, true), { kind: 'fail', timedOut: false })
    const heard = new ReadTally(replicas, quorumOf(2), 'siblings')
    heard.start(false)
    heard.add('a', nothing)
    heard.add('b', nothing, true)
    assert.equal(heard.add('c', nothing, true).kind, 'answer')
  })

  it('reports how many replicas could have answered if it fails early', () => {
    const tally = new ReadTally(replicas, quorumOf(3), 'siblings')
    tally.start(true)
    const refused = tally.add('b', { kind: 'not_ready' })
    assert.deepEqual(refused, { kind: 'fail', timedOut: false })
    const { needed, answered, asked } = tally.shortfallAtBest
    assert.deepEqual([needed, answered, asked], [3, 2, 3])
  })

  it('clears a damaged row only after every replica has answered', () => {
    for (const byFallback of [true, false]) {
      const tally = new ReadTally(replicas, quorumOf(2), 'siblings')
      tally.start(true)
      tally.add('a', { kind: 'damaged' })
      tally.add('b', nothing)
      tally.add('c', nothing, byFallback)
      assert.deepEqual(tally.stale([]), byFallback ? [] : ['a'])
    }
  })
})

describe('a plan for replicas that are down', () => {
  const plans = fc.record({
    up: fc.subarray(replicas),
    full: fc.subarray(replicas),
    healthy: fc.subarray(others),
    asFallback: fc.boolean(),
    sloppy: fc.boolean()
  })

  const alone = { hostOf: (id: string) => id, regionOf: () => '' }

  it('assigns each one a distinct fallback or the coordinator', () => {
    const law = fc.property(plans, ({ up, full, healthy, asFallback, sloppy }) => {
      const self = 'self'
      const candidates = asFallback ? [...healthy, self] : healthy
      const free = sloppy ? new Fallbacks(candidates, replicas, alone) : null
      const isRunning = (id: string) => up.includes(id)
      const acceptsWrites = (id: string) => isRunning(id) && !full.includes(id)
      const states = { isRunning, acceptsWrites }
      const plan = planFallbacks(replicas, states, free, asFallback ? self : null)
      const nodes = [...plan.fallbacks.values()]
      assert.equal(new Set(nodes).size, nodes.length)
      for (const node of nodes) assert.ok(healthy.includes(node))
      const own = plan.own === null ? [] : [plan.own]
      const cared = [...plan.fallbacks.keys(), ...plan.kept, ...own]
      assert.equal(new Set(cared).size, cared.length)
      for (const replica of replicas) {
        if (!acceptsWrites(replica)) assert.ok(cared.includes(replica))
        if (isRunning(replica))
          assert.ok(!plan.fallbacks.has(replica), 'reads ask the replica itself')
      }
      if (asFallback) assert.ok(own.length + plan.kept.length > 0, 'it stores its own version')
      if (!sloppy) assert.equal(nodes.length + own.length, 0)
    })
    fc.assert(law, lawRuns(500))
  })

  it('counts each host once, and lets a process be the fallback of a replica beside it', () => {
    const hostOf = (id: string) => id.charAt(0)
    const processes = ['d1', 'd2', 'e1', 'a2', 'a3', 'b2', 'c2']
    const law = fc.property(fc.subarray(replicas), fc.subarray(processes), (up, healthy) => {
      const isRunning = (id: string) => up.includes(id)
      const free = new Fallbacks(healthy, replicas, { ...alone, hostOf })
      const plan = planFallbacks(replicas, { isRunning, acceptsWrites: isRunning }, free, null)
      const hosts = [...up, ...plan.fallbacks.values()].map(hostOf)
      assert.equal(new Set(hosts).size, hosts.length)
      for (const replica of plan.kept) assert.ok(!healthy.map(hostOf).includes(replica))
    })
    fc.assert(law, lawRuns(500))
  })

  it('uses no fallback from another region', () => {
    const region = (id: string) => (['a', 'd'].includes(id) ? 'eu' : 'us')
    const free = new Fallbacks(others, replicas, { ...alone, regionOf: region })
    const states = { isRunning: () => false, acceptsWrites: () => false }
    const plan = planFallbacks(replicas, states, free, null)
    assert.deepEqual(Object.fromEntries(plan.fallbacks), { a: 'd', b: 'e', c: 'f' })
    const few = new Fallbacks(['e', 'f'], replicas, { ...alone, regionOf: region })
    assert.deepEqual(planFallbacks(replicas, states, few, null).kept, ['a'])
  })
})
