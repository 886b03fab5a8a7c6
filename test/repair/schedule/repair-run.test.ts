import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import {
  noCounters,
  noProgress,
  type SessionOutcome
} from '../../../repair/anti-entropy/session-outcome.ts'
import { RepairRun, type RepairRunOptions } from '../../../repair/schedule/repair-run.ts'
import { SeededRandom } from '../../simulator/world/seeded-random.ts'
import { doneOutcome, failedOutcome, partitionOutcome } from './outcomes.ts'

function setUp(partitions: Record<string, number[]>, options: Partial<RepairRunOptions> = {}) {
  const time = { nowMs: 0 }
  const run = new RepairRun({
    id: 'r1',
    mode: 'incremental',
    dryRun: false,
    explanation: null,
    peers: Object.entries(partitions).map(([id, partitions]) => ({ id, partitions })),
    skipped: [],
    keysIn: () => 0,
    onEnd() {},
    clock: { monotonic: () => time.nowMs, now: () => time.nowMs + 1000 },
    random: new SeededRandom(1),
    ...options
  })
  const workOf = (id: string) => run.unfinished.find(({ peer }) => peer === id) ?? assert.fail(id)
  const start = (peer: string, partitions = [...workOf(peer).remaining]) => {
    const work = workOf(peer)
    const { onReleased } = work.start(partitions)
    return {
      progress(counters: SessionOutcome['counters']) {
        assert.ok(work.session)
        work.session.counters = counters
        run.update()
      },
      end(outcome: SessionOutcome) {
        onReleased(outcome.partitions)
        work.ended(outcome, null)
        run.update()
      }
    }
  }
  return { time, run, workOf, start }
}

const twoPeers = { n2: [0, 1, 2], n3: [1, 2] }

describe('a repair run', () => {
  it('is done when every partition is equal with every peer', () => {
    const { time, run, start } = setUp(twoPeers)
    start('n2').end(doneOutcome([0, 1, 2], {}, { rowsSent: 3, differences: 3, indexBytes: 70 }))
    assert.deepEqual(run.status().partitions, { done: 3, total: 5 })
    assert.equal(run.status().state, 'running')
    time.nowMs = 6
    start('n3').end(doneOutcome([1, 2], {}, { rowsReceived: 1, differences: 1, indexBytes: 30 }))
    const { state, counters, finishedAtMs, etaSeconds } = run.status()
    assert.deepEqual([state, finishedAtMs, etaSeconds], ['done', 1006, null])
    const { rowsSent, rowsReceived, differences, indexBytes } = counters
    assert.deepEqual([rowsSent, rowsReceived, differences, indexBytes], [3, 1, 4, 100])
  })

  it('is as far as its finished partitions say, even if they cost no work', () => {
    const { run, start } = setUp(twoPeers)
    start('n2').end(doneOutcome([0, 1, 2]))
    start('n3', [1]).end(doneOutcome([1]))
    const { partitions, progress } = run.status()
    assert.deepEqual([partitions, progress], [{ done: 4, total: 5 }, 0.8])
  })

  it('counts a partition as done only once it is confirmed, and says how many are not yet', () => {
    const { run, start, workOf } = setUp({ n2: [0, 1, 2, 3] })
    start('n2')
    const session = workOf('n2').session ?? assert.fail()
    session.progress = { ...noProgress, handled: new Set([0, 1, 2]) }
    const { partitions, progress, reason } = run.status()
    assert.deepEqual([partitions, progress], [{ done: 0, total: 4 }, 0.75])
    assert.equal(reason, '3 partitions compared with n2, but not yet confirmed')
  })

  it('does not count a partition that has moved away as compared', () => {
    const { run, workOf } = setUp(twoPeers)
    workOf('n2').keepOnly([0])
    assert.deepEqual(run.status().partitions, { done: 0, total: 3 })
  })

  it('counts the partitions in running sessions', () => {
    const { run, start } = setUp(twoPeers)
    assert.equal(run.status().underWay, 0)
    const session = start('n2')
    assert.equal(run.status().underWay, 3)
    start('n3', [1])
    assert.equal(run.status().underWay, 4)
    session.end(doneOutcome([0, 1, 2]))
    assert.equal(run.status().underWay, 1)
    run.end('cancelled')
    assert.equal(run.status().underWay, 0)
  })

  it('retries only the busy partitions, after a backoff', () => {
    const { time, run, start, workOf } = setUp({ n2: [0, 1] })
    const session = start('n2')
    session.end(doneOutcome([0], { 1: partitionOutcome('busy', 'n2 is busy') }))
    assert.equal(run.status().reason, 'n2: n2 is busy (1 partition left)')
    const { dueMs } = workOf('n2')
    assert.ok(dueMs > 0 && dueMs <= 299, `due at ${dueMs} ms`)
    time.nowMs = dueMs
    assert.deepEqual([...workOf('n2').remaining], [1])
    start('n2').end(doneOutcome([1]))
    assert.deepEqual([run.status().state, run.status().reason], ['done', null])
  })

  it('fails with the reason if a peer stays busy', () => {
    const { time, run, start, workOf } = setUp({ n2: [0] })
    for (; time.nowMs < 1_000_000 && !run.isOver; time.nowMs += 10) {
      if (workOf('n2').dueMs <= time.nowMs) start('n2').end(failedOutcome('n2 is busy', 'busy'))
    }
    assert.equal(run.status().state, 'failed')
    assert.match(run.status().reason ?? '', /^n2: n2 is busy; gave up after 60 attempts/)
    assert.ok(time.nowMs > 120_000, `it tried for ${time.nowMs} ms`)
  })

  it('fails priority if refused rows need a replica that is down', () => {
    const attempts = (skipped: readonly string[], reason: RegExp): number => {
      const { run, start } = setUp({ n2: [0] }, { skipped })
      const differing = { 0: partitionOutcome('differs', 'a row was refused') }
      let attempt = 0
      for (; !run.isOver; attempt++) start('n2').end(doneOutcome([], differing, { refused: 1 }))
      assert.equal(run.status().state, 'failed')
      assert.match(run.status().reason ?? '', reason)
      return attempt
    }
    assert.equal(attempts(['n3'], /refused; retry after bringing back n3/), 3)
    assert.equal(attempts([], /after 60 attempts/), 60)
  })

  it('finishes with the other peers and then fails if one stays down', () => {
    const { time, run, start, workOf } = setUp(twoPeers)
    time.nowMs = 10_000
    workOf('n2').giveUpIfLongDown()
    assert.deepEqual(run.unfinished, [workOf('n3')])
    start('n3').end(doneOutcome([1, 2]))
    const { state, reason, partitions } = run.status()
    assert.equal(state, 'failed')
    assert.equal(reason, 'n2 is unreachable (3 partitions left)')
    assert.deepEqual(partitions, { done: 2, total: 5 })
  })

  it('counts a differing partition as finished only in a dry run', () => {
    for (const dryRun of [true, false]) {
      const { run, start } = setUp({ n2: [0] }, { dryRun })
      start('n2').end(doneOutcome([], { 0: partitionOutcome('differs', 'hot') }))
      assert.equal(run.status().state, dryRun ? 'done' : 'running')
    }
  })

  it('starts no session once it is cancelled', () => {
    const { time, run, start } = setUp(twoPeers)
    const session = start('n2')
    run.end('cancelled')
    assert.deepEqual(run.unfinished, [])
    time.nowMs = 77
    session.end(failedOutcome('the repair was cancelled', 'cancelled'))
    assert.deepEqual([run.status().state, run.status().finishedAtMs], ['cancelled', 1000])
  })

  it('is done at once if no peer is reachable', () => {
    const { state, skipped } = setUp({}, { skipped: ['n2'] }).run.status()
    assert.deepEqual([state, skipped], ['done', ['n2']])
  })

  /** Returns the ratios of estimated to true remaining time over a run with the given costs. */
  function etas(rows: number, costs: { readonly leafMs: number; readonly rowMs: number }) {
    const partitions = Array.from({ length: 256 }, (_, id) => id)
    const { time, run, start } = setUp({ n2: partitions, n3: partitions })
    time.nowMs = 50
    start('n3').end(doneOutcome(partitions))
    const session = start('n2')
    const leaves = Math.min(rows, 262_144)
    const totalMs = leaves * costs.leafMs + rows * costs.rowMs
    const lastPassMs = 300
    const seen: { readonly fraction: number; readonly ratio: number }[] = []
    for (let elapsedMs = 0; elapsedMs < totalMs; elapsedMs += Math.max(100, totalMs / 200)) {
      const fraction = elapsedMs / totalMs
      // Listing runs ahead of shipping.
      const listed = Math.min(1, fraction * 1.5)
      const shipped = Math.round(rows * fraction)
      const counters = {
        ...noCounters,
        leavesCompared: Math.round(leaves * listed),
        leavesToCompare: Math.round(leaves * (1 - listed)),
        differences: Math.round(rows * listed),
        rowsReceived: shipped,
        rowsToShip: Math.round(rows * listed) - shipped
      }
      time.nowMs = 50 + elapsedMs
      session.progress(counters)
      const eta = run.status().etaSeconds
      if (fraction >= 0.1 && eta !== null) {
        seen.push({ fraction, ratio: (eta * 1000) / (totalMs + lastPassMs - elapsedMs) })
      }
    }
    return seen
  }

  it('expects the work with the peers whose session has not started', () => {
    const { time, run, start, workOf } = setUp({ n2: [0], n3: [0] }, { keysIn: () => 1000 })
    workOf('n3').keys = [0]
    const session = start('n2')
    time.nowMs = 1000
    session.progress({ ...noCounters, rowsSent: 100, rowsToShip: 900 })
    time.nowMs = 5000
    session.progress({ ...noCounters, rowsSent: 500, rowsToShip: 500 })
    const { progress, etaSeconds } = run.status()
    assert.deepEqual([progress, Math.round(etaSeconds ?? 0)], [0.25, 15])
    time.nowMs = 11_000
    assert.equal(run.status().etaSeconds, null, 'a stalled repair has no estimate')
  })

  it('gives no estimate before it has a rate', () => {
    const { time, run, start } = setUp({ n2: [0] })
    time.nowMs = 50
    start('n2').progress({ ...noCounters, rowsReceived: 200, rowsToShip: 20_000 })
    assert.equal(run.status().etaSeconds, null)
  })

  it('is within a factor of two from the first fifth of its time on, although it starts slowly', () => {
    // The milliseconds and rows of a measured repair, which took 5.2 seconds.
    const measured = [
      [10, 0],
      [220, 200],
      [420, 1200],
      [630, 4200],
      [840, 6600],
      [1040, 9100],
      [1240, 12_400],
      [1440, 17_700],
      [1650, 24_200]
    ] as const
    const { time, run, start } = setUp({ n2: [0] })
    const session = start('n2')
    for (const [ms, rowsReceived] of measured) {
      time.nowMs = ms
      session.progress({ ...noCounters, rowsReceived, rowsToShip: 105_000 - rowsReceived })
      const ratio = ((run.status().etaSeconds ?? 0) * 1000) / (5200 - ms)
      assert.ok(ms < 5200 / 5 || (ratio > 0.5 && ratio < 2), `${ratio} after ${ms} ms`)
    }
  })

  it('estimates within a factor of two after a tenth of the work', () => {
    for (const rows of [10_000, 100_000, 1_000_000]) {
      for (const costs of [
        { leafMs: 0.02, rowMs: 0.03 },
        { leafMs: 0.3, rowMs: 0.025 },
        { leafMs: 0.01, rowMs: 0.3 }
      ]) {
        const seen = etas(rows, costs)
        const wrong = seen.filter(({ ratio }) => ratio < 0.5 || ratio > 2)
        assert.deepEqual(wrong, [], `${rows} rows, ${JSON.stringify(costs)}`)
        assert.ok(seen.length > 0)
      }
    }
  })
})
