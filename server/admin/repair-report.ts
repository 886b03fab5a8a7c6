import { isoTime, optionalIsoTime } from '../../core/wording.ts'
import { rowsReadByBoth, type SessionCounters } from '../../repair/anti-entropy/session-outcome.ts'
import type { Governor } from '../../repair/pacing/governor.ts'
import type { Pace } from '../../repair/pacing/rate-control.ts'
import type { LedgerEntry } from '../../repair/schedule/ledger.ts'
import type { RunStatus } from '../../repair/schedule/repair-run.ts'
import type { RepairService } from '../../repair/schedule/repair-service.ts'
import { fullRoundIntervals } from '../../repair/schedule/round-planner.ts'
import type { BackgroundReport, NodeRepairReport, RunReport } from '../api/repair-api.ts'
import type { repairCountFields } from '../api/repair-schemas.ts'
import type { LocalStatus } from '../api/status-api.ts'

type PairReport = NodeRepairReport['partitions'][number]
type PairState = PairReport['state']
type CountersReport = Pick<RunReport, keyof typeof repairCountFields>

/** A partition and a peer that shares it, with what the ledger knows about them. */
interface Pair {
  readonly peer: string
  readonly entry: LedgerEntry
  readonly state: PairState
}

interface PairSummary {
  readonly byState: Readonly<Record<PairState, number>>
  readonly neverEqual: number
  /** The longest time since a pair was found equal. Null until every pair has been found equal once. */
  readonly oldestEqualSeconds: number | null
}

export const pairStates: readonly PairState[] = ['equal', 'differs', 'running', 'waiting', 'never']

/** How many repair intervals a full round may be late. */
const graceIntervals = 2
/** After this many repair intervals, an equal pair counts as waiting again. */
const staleIntervals = fullRoundIntervals + graceIntervals

/** Returns the body of `GET /admin/repair`, without the watermarks and the key log. */
export function repairReport(
  service: RepairService,
  governor: Governor,
  nowMs: number
): Omit<NodeRepairReport, 'watermarks' | 'keyLog'> {
  const { byState, neverEqual, oldestEqualSeconds } = summarizePairs(service, nowMs)
  return {
    background: backgroundReport(service, governor),
    summary: { neverEqual, oldestEqualSeconds, partitions: byState },
    peers: service.peers.map(({ id, up, partitions, priority }) => ({
      peer: id,
      up,
      partitions: partitions.length,
      priority: priority.length,
      reason: service.reasonFor(id)
    })),
    sessions: service.outgoing.inFlight.map(({ peer, run, unfinished, startedAtMs, counters }) => ({
      peer,
      run: run === 'ballots' ? null : run,
      partitions: unfinished.size,
      startedAt: isoTime(startedAtMs),
      ...countersReport(counters)
    })),
    runs: service.runs.list().map(({ id, state, mode, startedAtMs, finishedAtMs }) => ({
      id,
      state,
      mode,
      startedAt: isoTime(startedAtMs),
      finishedAt: optionalIsoTime(finishedAtMs)
    })),
    partitions: pairReports(service, nowMs)
  }
}

/** Returns the `repair` section of `GET /admin/status`. */
export function repairStatusReport(
  service: RepairService,
  governor: Governor,
  nowMs: number
): LocalStatus['repair'] {
  const { state, reason } = backgroundReport(service, governor)
  const { byState, oldestEqualSeconds, neverEqual } = summarizePairs(service, nowMs)
  return {
    state,
    reason,
    oldestEqualSeconds: oldestEqualSeconds === null ? null : Math.round(oldestEqualSeconds),
    neverEqual,
    sessionsInFlight: service.outgoing.inFlight.length,
    partitions: byState
  }
}

/** Returns the state and the pace of background repair. */
export function backgroundReport(
  { pauseReason, intervalMs }: RepairService,
  governor: Governor
): BackgroundReport {
  const { pace, load } = governor
  return {
    state: pauseReason === null ? pace.state : 'paused',
    reason: pauseReason || pace.reason || null,
    bytesPerSecond: Math.round(pace.bytesPerSecond),
    bytesPerSecondMax: governor.bytesPerSecondMax,
    foregroundP99Ms: load.foregroundP99Ms,
    eventLoopDelayMs: load.eventLoopDelayMs,
    intervalSeconds: intervalMs / 1000
  }
}

/** Returns the body of `GET /admin/repair/{id}`. */
export function runReport(status: RunStatus, pace: Pace): RunReport {
  const { id, mode, dryRun, state, partitions, underWay, skipped, etaSeconds } = status
  const isPaused = state === 'running' && pace.state === 'paused'
  return {
    id,
    mode,
    dryRun,
    state,
    reason: isPaused ? `paused: ${pace.reason}` : status.reason || null,
    partitions,
    progress: Number(status.progress.toFixed(3)),
    underWay,
    skipped,
    ...countersReport(status.counters),
    startedAt: isoTime(status.startedAtMs),
    finishedAt: optionalIsoTime(status.finishedAtMs),
    etaSeconds: etaSeconds === null ? null : Number(etaSeconds.toFixed(1))
  }
}

/** Returns one report for each pair of a partition and a peer that shares it. */
export function pairReports(service: RepairService, nowMs: number): PairReport[] {
  return replicaPairsOf(service, nowMs).map(({ peer, state, entry }) => {
    const reasons =
      state === 'running' ? [] : [entry.priority, entry.reason, service.reasonFor(peer)]
    return {
      peer,
      state,
      lastRepaired: optionalIsoTime(entry.lastEqualMs),
      partition: entry.partition,
      differences: entry.differences,
      rowsSent: entry.rowsSent,
      rowsReceived: entry.rowsReceived,
      bytesSent: entry.bytesSent,
      bytesReceived: entry.bytesReceived,
      roundTrips: entry.roundTrips,
      sessions: entry.sessions,
      reason: reasons.filter(Boolean).join('; ') || null
    }
  })
}

/** Counts the pairs of a partition and a peer by their state. */
export function summarizePairs(service: RepairService, nowMs: number): PairSummary {
  const byState = { equal: 0, differs: 0, running: 0, waiting: 0, never: 0 }
  let oldestSeconds: number | null = null
  let neverEqual = 0
  for (const { state, entry } of replicaPairsOf(service, nowMs)) {
    byState[state]++
    if (entry.lastEqualMs === null) neverEqual++
    else oldestSeconds = Math.max(oldestSeconds ?? 0, (nowMs - entry.lastEqualMs) / 1000)
  }
  return { byState, neverEqual, oldestEqualSeconds: neverEqual > 0 ? null : oldestSeconds }
}

/** Lists the pairs of a partition and a peer that shares it, as this node's own ledger sees them. */
export function replicaPairsOf(
  { peers, outgoing, ledger, intervalMs }: RepairService,
  nowMs: number
): Pair[] {
  const staleBeforeMs = nowMs - intervalMs * staleIntervals
  return peers.flatMap(({ id: peer, partitions }) => {
    const running = outgoing.inFlight.find((session) => session.peer === peer)?.unfinished
    const missed = ledger.missedBy(peer)
    return partitions.map((partition): Pair => {
      const entry = ledger.entry(partition, peer)
      if (running?.has(partition)) return { peer, entry, state: 'running' }
      const state = stateOf(entry, staleBeforeMs)
      return { peer, entry, state: state === 'equal' && missed.has(partition) ? 'differs' : state }
    })
  })
}

function stateOf(entry: LedgerEntry, staleBeforeMs: number): PairState {
  if (entry.priority !== null) return 'waiting'
  if (entry.last === 'differs') return 'differs'
  if (entry.lastEqualMs === null) return entry.reason === '' ? 'never' : 'waiting'
  return entry.lastEqualMs < staleBeforeMs ? 'waiting' : 'equal'
}

export function countersReport(counters: SessionCounters): CountersReport {
  return {
    roundTrips: counters.roundTrips,
    indexBytes: counters.indexBytes,
    rowsSent: counters.rowsSent,
    rowsReceived: counters.rowsReceived,
    rowsToShip: counters.rowsToShip,
    keysCompared: counters.keysCompared,
    rowsRead: rowsReadByBoth(counters),
    leavesCompared: counters.leavesCompared,
    leavesExplained: counters.leavesExplained,
    differences: counters.differences,
    quarantined: counters.quarantined,
    refused: counters.refused,
    bytesSent: counters.dataBytesSent,
    bytesReceived: counters.dataBytesReceived,
    dataBytes: counters.dataBytesSent + counters.dataBytesReceived
  }
}
