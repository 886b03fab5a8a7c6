import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { noCounters, type SessionOutcome } from '../../../repair/anti-entropy/session-outcome.ts'
import { FilledPartitions } from '../../../repair/membership/filled-partitions.ts'
import type { Pace } from '../../../repair/pacing/rate-control.ts'
import type { SessionRequest } from '../../../repair/schedule/outgoing-sessions.ts'
import { RepairService } from '../../../repair/schedule/repair-service.ts'
import { withoutRegions } from '../../../ring/replication.ts'
import { pairReports, summarizePairs } from '../../../server/admin/repair-report.ts'
import { foundedRing, memberOf } from '../../ring/arbitraries.ts'
import { SeededRandom } from '../../simulator/world/seeded-random.ts'
import { VirtualTime } from '../../simulator/world/virtual-time.ts'
import { silentLog } from '../../support/silent-log.ts'
import { healthOf } from '../health-of.ts'
import { doneOutcome, failedOutcome, partitionOutcome } from './outcomes.ts'

const partitions = 8
const intervalMs = 10_000

interface Begun extends SessionRequest {
  readonly atMs: number
  cancelled: string
  end(outcome: SessionOutcome): void
}

/** Decides how a session ends. Null leaves it running. */
type Script = (begun: Begun) => SessionOutcome | null

function startSession(request: SessionRequest, time: VirtualTime, begun: Begun[], script?: Script) {
  let end: (outcome: SessionOutcome) => void = () => {}
  const done = new Promise<SessionOutcome>((resolve) => {
    end = resolve
  })
  const one: Begun = { ...request, atMs: time.nowMs, cancelled: '', end }
  begun.push(one)
  const answer = (script ?? ((asked) => doneOutcome(asked.partitions)))(one)
  if (answer !== null) time.timers.set(() => end(answer), 100)
  return {
    ended: done,
    counters: noCounters,
    cancel: (reason: string) => {
      one.cancelled = reason
      end(failedOutcome(reason, 'cancelled'))
    }
  }
}

function ringWith(...ids: readonly string[]) {
  const members = ids.map((id) => memberOf(id))
  return foundedRing(members, { partitions, replication: withoutRegions(3) })
}

const createResponder = () => ({
  inProgress: [],
  async serve() {},
  close() {}
})

/** Node n1 of three. The test decides how its sessions end. */
function setUp(options: { readonly answer?: Script } = {}) {
  const time = new VirtualTime()
  const begun: Begun[] = []
  const down = new Set<string>()
  const records = new Map<string, Buffer>()
  const world = {
    ring: ringWith('n1', 'n2', 'n3'),
    pace: { state: 'running', bytesPerSecond: 1, reason: null } satisfies Pace as Pace,
    awaitsVotes: false,
    concurrency: 2
  }
  const ring = () => world.ring
  const service = new RepairService({
    ballotCatchUps: { kind: 'ballots', review: () => [], begin: () => assert.fail() },
    awaitsVotes: () => world.awaitsVotes,
    selfId: 'n1',
    enabled: true,
    intervalMs,
    concurrency: world.concurrency,
    clock: time.clock,
    timers: time.timers,
    random: new SeededRandom(1),
    pollMs: 1000,
    log: silentLog,
    ring,
    filled: new FilledPartitions(
      { selfId: 'n1', ring, store: { readMeta: () => null, writeMeta: async () => {} } },
      false
    ),
    newestLayout: () => undefined,
    refusal: () => null,
    flushWatermarks() {},
    health: healthOf((peer) => !down.has(peer)),
    upForMs: () => time.nowMs,
    hasRoom: () => true,
    fullDisks: () => null,
    isBehind: () => false,
    isPeerRepairing: () => false,
    hintsDelivered: () => 0,
    countedRegionOf: () => '',
    // Clients write all the time.
    changesIn: () => time.nowMs,
    trees: {
      get changes() {
        return time.nowMs
      }
    },
    lag: { awaitsProof: () => false },
    facts: { lacksProof: () => false, hasNewWatermark: () => false },
    isFar: () => false,
    incompatibility: () => null,
    hintsBetween: () => ({ hints: 0, hintBytesInFlight: 0 }),
    pace: () => world.pace,
    store: {
      readMeta: (name) => records.get(name) ?? null,
      writeMeta: async (name, content) => {
        records.set(name, Buffer.from(content))
      }
    },
    disk: { unlessFull: (written) => written },
    refreshReports: async () => [],
    startSession: (request) => startSession(request, time, begun, options.answer),
    keysIn: () => 0,
    keysOf: async () => [],
    onRun() {},
    onSessionEnd() {},
    copiesOf: () => 2,
    createResponder
  })
  return { time, service, begun, down, world, records }
}

const all = Array.from({ length: partitions }, (_, id) => id)

describe('the repair service', () => {
  it('compares with every peer, round after round', async () => {
    const { time, service, begun } = setUp()
    service.start()
    await time.advance(2500)
    assert.deepEqual(begun.map(({ peer }) => peer).sort(), ['n2', 'n3'])
    assert.deepEqual(begun[0]?.partitions, all)
    assert.equal(summarizePairs(service, time.clock.now()).byState.equal, 2 * partitions)
    await time.advance(5 * intervalMs)
    assert.ok(begun.length >= 8 && begun.length <= 14, `${begun.length} sessions`)
  })

  it('lets the catch-ups for votes go first, but only for a while', async () => {
    const { time, service, begun, world } = setUp()
    world.awaitsVotes = true
    service.start()
    await time.advance(2500)
    assert.equal(begun.length, 0)
    await time.advance(10_000)
    assert.deepEqual(new Set(begun.map(({ peer }) => peer)), new Set(['n2', 'n3']))
  })

  it('frees the finished partitions of a long session for other peers', async () => {
    const { time, service, begun } = setUp({ answer: () => null })
    service.start()
    await time.advance(2500)
    const [long, ...others] = begun
    assert.ok(long && others.length === 0)
    long.onReleased?.(doneOutcome(all.slice(1)).partitions)
    await time.advance(2500)
    assert.deepEqual(begun.map(({ peer }) => peer).sort(), ['n2', 'n3'])
  })

  it('records a partition when it finishes, before the session ends', async () => {
    const { time, service, begun } = setUp({ answer: () => null })
    service.start()
    const run = service.runs.start({ mode: 'incremental', dryRun: false, partitions: null })
    await time.advance(100)
    const [long] = begun
    assert.ok(long)
    const settledMs = time.clock.now()
    long.onReleased?.(doneOutcome([1]).partitions)
    const pair = () => {
      const reports = pairReports(service, time.clock.now())
      return reports.find(({ peer, partition }) => peer === long.peer && partition === 1)
    }
    assert.equal(pair()?.state, 'equal')
    assert.equal(service.runs.status(run.id).partitions.done, 1)
    await time.advance(intervalMs)
    long.end(doneOutcome(all))
    await time.advance(1)
    assert.equal(pair()?.lastRepaired, new Date(settledMs).toISOString())
    assert.equal(pair()?.sessions, 1)
    assert.equal(service.runs.status(run.id).partitions.done, all.length)
  })

  it('reports a state and a reason for each pair', async () => {
    const { time, service, down } = setUp({
      answer: ({ partitions: asked }) =>
        doneOutcome(asked.slice(2), {
          0: partitionOutcome('differs', 'it changed too often'),
          1: partitionOutcome('busy', 'n2 is busy')
        })
    })
    down.add('n3')
    service.start()
    await time.advance(2500)
    const found = pairReports(service, time.clock.now())
    const of = (partition: number, peer: string) =>
      found.find((pair) => pair.partition === partition && pair.peer === peer)
    assert.equal(of(0, 'n2')?.state, 'differs')
    assert.match(of(0, 'n2')?.reason ?? '', /^it changed too often; 2 partitions are left/)
    assert.equal(of(1, 'n2')?.state, 'waiting')
    assert.equal(of(2, 'n2')?.state, 'equal')
    assert.equal(of(2, 'n3')?.state, 'never')
    assert.match(of(2, 'n3')?.reason ?? '', /^n3 is down \(for \d s\)$/)
    assert.equal(summarizePairs(service, time.clock.now()).oldestEqualSeconds, null)
  })

  it('compares a priority partition promptly with all its replicas', async () => {
    const { time, service, begun } = setUp()
    service.start()
    await time.advance(2500)
    begun.length = 0
    service.markPriority(5, 'damage was found')
    assert.equal(pairReports(service, time.clock.now())[5]?.state, 'waiting')
    await time.advance(1500)
    assert.deepEqual(begun.map(({ peer }) => peer).sort(), ['n2', 'n3'])
    for (const { partitions: asked } of begun) assert.deepEqual(asked, [5])
    assert.equal(pairReports(service, time.clock.now())[5]?.state, 'equal')
  })

  it('starts only requested repairs while an operator has paused it', async () => {
    const { time, service, begun, records } = setUp({ answer: () => null })
    service.start()
    await time.advance(2500)
    await service.pause()
    assert.deepEqual(
      begun.map(({ cancelled }) => cancelled),
      ['background repair was paused']
    )
    assert.deepEqual(records.get('repair-paused'), Buffer.of(1))
    await time.advance(10 * intervalMs)
    assert.equal(begun.length, 1)
    assert.equal(service.reasonFor('n2'), 'paused by an operator')
    service.runs.start({ mode: 'incremental', dryRun: false, partitions: null })
    for (let sessions = 2; sessions <= 3; sessions++) {
      await time.advance(100)
      assert.equal(begun.length, sessions)
      begun.at(-1)?.end(doneOutcome(all))
    }
    await time.advance(100)
    assert.equal(service.runs.list()[0]?.state, 'done')
    await service.resume()
    await time.advance(2 * intervalMs)
    assert.ok(begun.length > 3)
  })

  it('starts no session while the governor pauses, and gives the reason', async () => {
    const { time, service, begun, world } = setUp()
    world.pace = {
      state: 'paused',
      bytesPerSecond: 0,
      reason: 'foreground p99 83 ms is above 50 ms'
    }
    service.start()
    await time.advance(5 * intervalMs)
    assert.equal(begun.length, 0)
    assert.equal(service.reasonFor('n3'), 'paused: foreground p99 83 ms is above 50 ms')
    world.pace = { state: 'running', bytesPerSecond: 1, reason: null }
    await time.advance(1500)
    assert.equal(begun.length, 2)
  })

  it('cancels its sessions if the governor stays paused', async () => {
    const { time, service, begun, world } = setUp({ answer: () => null })
    service.start()
    await time.advance(2500)
    world.pace = { state: 'paused', bytesPerSecond: 0, reason: 'users wait' }
    await time.advance(8000)
    assert.equal(begun[0]?.cancelled, '')
    await time.advance(4000)
    assert.equal(begun[0]?.cancelled, 'paused: users wait')
  })

  it('restarts its sessions when the ring changes', async () => {
    const { time, service, begun, world } = setUp({ answer: () => null })
    service.start()
    await time.advance(2500)
    world.ring = ringWith('n1', 'n2', 'n3', 'n4')
    await time.advance(1100)
    assert.equal(begun[0]?.cancelled, 'the ring has changed')
    await time.advance(2 * intervalMs)
    assert.ok(begun.length > 1)
  })

  it('waits while all shared partitions are in another session', async () => {
    const { time, service, begun } = setUp({ answer: () => null })
    service.start()
    await time.advance(5000)
    assert.equal(begun.length, 1)
    const [first] = begun
    const other = first?.peer === 'n2' ? 'n3' : 'n2'
    assert.equal(service.reasonFor(other), 'waiting for another session to end')
    first?.end(doneOutcome(all))
    await time.advance(100)
    assert.equal(begun[1]?.peer, other)
  })

  it('keeps to the concurrency limit and to one session per peer', async () => {
    const { time, service, begun } = setUp({ answer: () => null })
    await service.pause()
    service.start()
    for (let i = 0; i < 4; i++) {
      service.runs.start({ mode: 'incremental', dryRun: false, partitions: [i] })
    }
    await time.advance(60_000)
    assert.equal(begun.length, 2)
    assert.notEqual(begun[0]?.peer, begun[1]?.peer)
    assert.equal(service.outgoing.freeSlots, 0)
  })

  it('counts a session that the peer initiated as a round', async () => {
    const { time, service, begun } = setUp()
    service.start()
    await time.advance(2500)
    begun.length = 0
    for (let i = 0; i < 10; i++) {
      await time.advance(intervalMs / 2)
      for (const peer of ['n2', 'n3']) service.responded(peer, all, service.ledger.lastMark)
    }
    assert.equal(begun.length, 0)
  })
})

describe('a requested repair', () => {
  const everything = { mode: 'incremental', dryRun: false, partitions: null } as const

  it('skips and names unreachable peers', async () => {
    const { time, service, down } = setUp()
    down.add('n3')
    service.start()
    const { id } = service.runs.start(everything)
    await time.advance(2000)
    const { state, skipped, partitions: pairs } = service.runs.status(id)
    assert.deepEqual([state, skipped, pairs], ['done', ['n3'], { done: 8, total: 8 }])
  })

  it('fails if a peer goes down and stays down', async () => {
    const { time, service, down, begun } = setUp({
      answer: ({ peer }) => (peer === 'n3' ? failedOutcome('the link was lost') : doneOutcome(all))
    })
    await service.pause()
    service.start()
    const { id } = service.runs.start(everything)
    await time.advance(1000)
    down.add('n3')
    await time.advance(30_000)
    const { state, reason } = service.runs.status(id)
    assert.equal(state, 'failed')
    assert.equal(reason, 'n3 is unreachable (8 partitions left)')
    assert.ok(begun.length < 20)
  })

  it('reports that it waits for other sessions', async () => {
    const { time, service, begun } = setUp({ answer: () => null })
    await service.pause()
    service.start()
    const [first, second] = [everything, everything].map((wish) => service.runs.start(wish).id)
    await time.advance(1000)
    assert.equal(service.runs.status(first ?? '').reason, null)
    const waiting = service.runs.status(second ?? '')
    assert.equal(waiting.reason, 'waiting for another session to end')
    assert.equal(service.runs.list()[0]?.reason, waiting.reason)
    for (let i = 0; i < 4; i++) {
      for (const one of begun) one.end(doneOutcome(all))
      await time.advance(1000)
    }
    assert.deepEqual(
      service.runs.list().map(({ state, reason }) => [state, reason]),
      [
        ['done', null],
        ['done', null]
      ]
    )
  })

  it('keeps priority marks in a dry run', async () => {
    const { time, service } = setUp()
    await service.pause()
    service.start()
    service.markPriority(3, 'damage was found')
    const { id } = service.runs.start({ ...everything, dryRun: true })
    await time.advance(1000)
    assert.equal(service.runs.status(id).state, 'done')
    assert.deepEqual(service.ledger.priorityAmong(all, 'n2'), [3])
    service.runs.start(everything)
    await time.advance(1000)
    assert.deepEqual(service.ledger.priorityAmong(all, 'n2'), [])
  })

  it('recomputes each tree in full mode, once with each peer', async () => {
    let attempts = 0
    const { time, service, begun } = setUp({
      answer: ({ partitions: asked, recompute = [] }) => {
        const busy = { [asked[0] ?? 0]: partitionOutcome('busy', 'busy') }
        const outcome = attempts++ < 4 ? doneOutcome(asked.slice(1), busy) : doneOutcome(asked)
        return { ...outcome, recomputed: recompute }
      }
    })
    await service.pause()
    service.start()
    const { id } = service.runs.start({ mode: 'full', dryRun: false, partitions: [2, 3, 4] })
    await time.advance(10_000)
    assert.equal(service.runs.status(id).state, 'done')
    for (const peer of ['n2', 'n3']) {
      const asked = begun.filter((one) => one.peer === peer).map(({ recompute }) => recompute)
      assert.deepEqual(asked[0], [2, 3, 4])
      assert.ok(asked.length > 1 && asked.slice(1).every((recompute) => recompute?.length === 0))
    }
  })

  it('recomputes the trees that an earlier session did not reach', async () => {
    const { time, service, begun } = setUp({
      answer: ({ partitions: asked, recompute = [] }) => {
        if (begun.length > 2) return { ...doneOutcome(asked), recomputed: recompute }
        const busyHere = partitionOutcome('busy', 'busy here')
        const busy = Object.fromEntries(asked.slice(2).map((partition) => [partition, busyHere]))
        return { ...doneOutcome(asked.slice(0, 2), busy), recomputed: recompute.slice(0, 3) }
      }
    })
    await service.pause()
    service.start()
    const { id } = service.runs.start({ mode: 'full', dryRun: false, partitions: null })
    await time.advance(10_000)
    assert.equal(service.runs.status(id).state, 'done')
    for (const peer of ['n2', 'n3']) {
      const asked = begun.filter((one) => one.peer === peer)
      assert.deepEqual(
        asked.map(({ partitions: compared, recompute }) => [compared, recompute]),
        [
          [all, all],
          [all.slice(2), all.slice(3)]
        ]
      )
    }
  })

  it('stops at once when it is cancelled', async () => {
    const { time, service, begun } = setUp({ answer: () => null })
    await service.pause()
    service.start()
    const { id } = service.runs.start(everything)
    await time.advance(100)
    service.runs.cancel(id)
    await time.advance(5000)
    assert.equal(service.runs.status(id).state, 'cancelled')
    assert.deepEqual(
      begun.map(({ cancelled }) => cancelled),
      ['the repair was cancelled']
    )
  })

  it('is refused for an unknown id, or if too many are running', () => {
    const { service } = setUp()
    const start = (wanted: readonly number[]) =>
      service.runs.start({ mode: 'incremental', dryRun: false, partitions: wanted })
    assert.throws(() => service.runs.status('nope'), { code: 'not_found' })
    for (let i = 0; i < 8; i++) start([0])
    assert.throws(() => start([0]), { code: 'overloaded' })
  })

  it('is remembered until a hundred newer ones exist', async () => {
    const { time, service } = setUp()
    await service.pause()
    service.start()
    const ids: string[] = []
    for (let i = 0; i < 105; i++) {
      ids.push(service.runs.start(everything).id)
      await time.advance(300)
    }
    assert.equal(service.runs.list().length, 100)
    assert.equal(service.runs.list()[0]?.id, ids.at(-1))
    assert.throws(() => service.runs.status(ids[0] ?? ''), { code: 'not_found' })
  })
})
