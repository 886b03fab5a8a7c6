import { optionalIsoTime } from '../../core/wording.ts'
import type { SessionCounters } from '../../repair/anti-entropy/session-outcome.ts'
import type { Governor } from '../../repair/pacing/governor.ts'
import type { Pace } from '../../repair/pacing/rate-control.ts'
import type { LedgerEntry } from '../../repair/schedule/ledger.ts'
import type { RunStatus } from '../../repair/schedule/repair-run.ts'
import type { RepairService } from '../../repair/schedule/repair-service.ts'
import { fullRoundIntervals } from '../../repair/schedule/round-planner.ts'

type PairState = 'equal' | 'differs' | 'running' | 'waiting' | 'never'
/** After this many repair intervals, an equal pair counts as waiting again. */
const staleIntervals = fullRoundIntervals + 2

/** The body of `GET /admin/repair`. */
export function repairReport(service: RepairService, governor: Governor, nowMs: number) {
  const { byState, ...ages } = summarizePairs(service, nowMs)
  return {
    background: backgroundReport(service, governor),
    summary: { ...ages, partitions: byState },
    peers: service.peers.map(({ id, up, partitions, priority }) => ({
      peer: id,
      up,
      partitions: partitions.length,
      priority: priority.length,
      reason: service.reasonFor(id) || null
    })),
    sessions: service.outgoing.inFlight.map(({ peer, run, unfinished, startedAtMs, counters }) => ({
      peer,
      run: run === 'ballots' ? null : run,
      partitions: unfinished.size,
      startedAt: optionalIsoTime(startedAtMs),
      ...countersReport(counters)
    })),
    runs: service.runs.list().map(({ id, state, mode, startedAtMs, finishedAtMs }) => ({
      id,
      state,
      mode,
      startedAt: optionalIsoTime(startedAtMs),
      finishedAt: optionalIsoTime(finishedAtMs)
    })),
    partitions: pairReports(service, nowMs)
  }
}

/** The `repair` section of `GET /admin/status`. */
export function repairStatusReport(service: RepairService, governor: Governor, nowMs: number) {
  const { state, reason } = backgroundReport(service, governor)
  const { byState, oldestEqualSeconds, neverEqual } = summarizePairs(service, nowMs)
  return {
    state,
    reason,
    oldestEqualSeconds: oldestEqualSeconds && Math.round(oldestEqualSeconds),
    neverEqual,
    sessionsInFlight: service.outgoing.inFlight.length,
    partitions: byState
  }
}

export function backgroundReport({ pauseReason, intervalMs }: RepairService, governor: Governor) {
  const { pace, load } = governor
  return {
    state: pauseReason === '' ? pace.state : 'paused',
    reason: pauseReason || pace.reason || null,
    bytesPerSecond: Math.round(pace.bytesPerSecond),
    bytesPerSecondMax: governor.bytesPerSecondMax,
    foregroundP99Ms: load.foregroundP99Ms,
    eventLoopDelayMs: load.eventLoopDelayMs,
    intervalSeconds: intervalMs / 1000
  }
}

/** The body of `GET /admin/repair/{id}`. */
export function runReport(status: RunStatus, pace: Pace) {
  const { counters, startedAtMs, finishedAtMs, etaSeconds, peers: _, ...run } = status
  const isPaused = run.state === 'running' && pace.state === 'paused'
  return {
    ...run,
    reason: isPaused ? `paused: ${pace.reason}` : run.reason || null,
    progress: Number(run.progress.toFixed(3)),
    ...countersReport(counters),
    startedAt: optionalIsoTime(startedAtMs),
    finishedAt: optionalIsoTime(finishedAtMs),
    etaSeconds: etaSeconds && Number(etaSeconds.toFixed(1))
  }
}

/** One report for each pair of a partition and a peer that shares it. */
export function pairReports(service: RepairService, nowMs: number) {
  return pairsOf(service, nowMs).map(({ peer, state, entry }) => {
    const { lastEqualMs, priority, reason, last: _, lastDiffersMs: __, ...counts } = entry
    const reasons = state === 'running' ? [] : [priority, reason, service.reasonFor(peer)]
    return {
      peer,
      state,
      lastRepaired: optionalIsoTime(lastEqualMs),
      ...counts,
      reason: reasons.filter(Boolean).join('; ') || null
    }
  })
}

/**
 * Summarises the pairs of a partition and a peer. `oldestEqualSeconds` is null until every pair has been found equal
 * once.
 */
export function summarizePairs(service: RepairService, nowMs: number) {
  const byState = { equal: 0, differs: 0, running: 0, waiting: 0, never: 0 }
  let oldestSeconds: number | null = null
  let neverEqual = 0
  for (const { state, entry } of pairsOf(service, nowMs)) {
    byState[state]++
    if (entry.lastEqualMs === null) neverEqual++
    else oldestSeconds = Math.max(oldestSeconds ?? 0, (nowMs - entry.lastEqualMs) / 1000)
  }
  return { byState, neverEqual, oldestEqualSeconds: neverEqual > 0 ? null : oldestSeconds }
}

function pairsOf({ peers, outgoing, ledger, intervalMs }: RepairService, nowMs: number) {
  const staleBeforeMs = nowMs - intervalMs * staleIntervals
  return peers.flatMap(({ id: peer, partitions }) => {
    const running = outgoing.inFlight.find((session) => session.peer === peer)?.unfinished
    return partitions.map((partition) => {
      const entry = ledger.entry(partition, peer)
      const state = running?.has(partition) ? 'running' : stateOf(entry, staleBeforeMs)
      return { peer, entry, state }
    })
  })
}

function stateOf(entry: LedgerEntry, staleBeforeMs: number): PairState {
  if (entry.priority !== null) return 'waiting'
  if (entry.last === 'differs') return 'differs'
  if (entry.lastEqualMs === null) return entry.reason === '' ? 'never' : 'waiting'
  return entry.lastEqualMs < staleBeforeMs ? 'waiting' : 'equal'
}

function countersReport({
  dataBytesSent: bytesSent,
  dataBytesReceived: bytesReceived,
  leavesCompared,
  leavesToCompare,
  restarts,
  ...shown
}: SessionCounters) {
  return { ...shown, bytesSent, bytesReceived, dataBytes: bytesSent + bytesReceived }
}
