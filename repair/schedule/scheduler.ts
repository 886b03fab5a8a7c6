import { backoffMs } from '../../core/backoff.ts'
import type { RandomSource } from '../../core/ports.ts'
import type { SessionOutcome } from '../anti-entropy/session-outcome.ts'
import { stagesPerInterval } from './round-planner.ts'

export interface SchedulerOptions {
  readonly selfId: string
  readonly intervalMs: number
  readonly random: RandomSource
}

export interface PeerFacts {
  readonly id: string
  readonly up: boolean
  /** The peer is in another region. */
  readonly isFar: boolean
  /** Why this node can hold no session with the peer until one of them restarts, or null. */
  readonly incompatibility: string | null
  /** The partitions that both nodes replicate. */
  readonly partitions: readonly number[]
  /** The partitions that a round has to compare now. */
  readonly round: () => readonly number[]
  /** See `RoundPlanner.stageWith`. Each new stage brings the next round forward. */
  readonly stage: number
  /** The shared partitions that have a priority mark. */
  readonly priority: readonly number[]
  /** The fraction of keys that differed in the last session. */
  readonly divergence: number
  readonly isRunning: boolean
  /** All shared partitions are in sessions with other peers. */
  readonly isBlocked: boolean
  /** Hints that any node keeps for the two; 0 if one of them serves no reads until repaired. */
  readonly hints: number
}

export interface SchedulerFacts {
  /** Monotonic. */
  readonly nowMs: number
  /** Why background repair is paused; empty if it is not. */
  readonly pauseReason: string
  readonly freeSlots: number
  readonly peers: readonly PeerFacts[]
}

interface SessionEnd {
  readonly nowMs: number
  /** The session covered a whole round, so the next round counts from its end. */
  readonly isWholeRound: boolean
}

export const waitingForSession = 'waiting for another session to end'

const jitterFraction = 0.1
const promptMsMax = 1000
/**
 * After a cut, the links to a region return one by one, and only then report their hints. A session that started earlier
 * would ship the hinted rows a second time.
 */
const farHoldMsMax = 3000
const hintStallMsMax = 10_000
const hintWaitIntervalsMax = 15
const retry = { minMs: 1000, maxMs: 60_000 }

/**
 * Chooses the peer of the next background session, and explains why each other peer waits. Either
 * node of a pair may initiate, and the session counts for both. Pure: the caller supplies the time.
 */
export class Scheduler {
  readonly #options: SchedulerOptions
  readonly #peers = new Map<string, PeerSchedule>()

  constructor(options: SchedulerOptions) {
    this.#options = options
  }

  /** Returns the session to start, if any, and the time until another is due. */
  next({ nowMs, pauseReason, freeSlots, peers }: SchedulerFacts) {
    const reasons = new Map<string, string>()
    const ready: PeerSchedule[] = []
    let waitMs = Number.POSITIVE_INFINITY
    for (const peer of peers) {
      const schedule = this.#peers.get(peer.id) ?? new PeerSchedule(this.#options, peer, nowMs)
      this.#peers.set(peer.id, schedule)
      schedule.observe(peer, nowMs)
      const obstacle = schedule.obstacle(pauseReason, nowMs)
      if (obstacle === '') schedule.skipEmptyRound(nowMs)
      reasons.set(peer.id, obstacle || schedule.waitReason(nowMs))
      if (obstacle !== '') continue
      if (schedule.readyMs <= nowMs) ready.push(schedule)
      else waitMs = Math.min(waitMs, schedule.readyMs - nowMs)
    }
    const [first] = ready.sort((a, b) => a.compareTo(b, nowMs))
    const start = first !== undefined && freeSlots > 0 ? first.session(nowMs) : null
    return { start, waitMs, reasons }
  }

  /** Schedules a prompt session: the peer may have restarted unnoticed, with another disk. */
  cameUp(peer: string): void {
    const schedule = this.#peers.get(peer)
    if (schedule !== undefined) schedule.wasUp = false
  }

  /** Schedules a prompt round, to pass on rows from another region. */
  expedite(peer: string, nowMs: number): void {
    this.#peers.get(peer)?.expedite(nowMs)
  }

  /** Records the end of a session that this node initiated. */
  ended(peer: string, end: SessionEnd, outcome: SessionOutcome): void {
    this.#peers.get(peer)?.ended(end, outcome)
  }

  /** Records the end of a session that the peer initiated. */
  responded(peer: string, { nowMs, isWholeRound }: SessionEnd): void {
    if (isWholeRound) this.#peers.get(peer)?.provenByPeer(nowMs)
  }

  forget(peer: string): void {
    this.#peers.delete(peer)
  }
}

class PeerSchedule {
  wasUp = false
  readonly #options: SchedulerOptions
  /** The node with the higher id waits this much longer, so that only one of the pair initiates. */
  readonly #deferMs: number
  #peer: PeerFacts
  #lastUpMs: number
  /** The peer came up and no whole round has finished since. */
  #hasReturned = false
  #roundDueMs: number
  /** No session starts before this time. */
  #heldUntilMs = Number.NEGATIVE_INFINITY
  /** Apart from `#roundDueMs`, because a round that is running may have missed the rows. */
  #expeditedMs = Number.POSITIVE_INFINITY
  /** Null if no partition has priority. */
  #priorityDueMs: number | null = null
  /** Partitions that the last sessions did not find equal. They are retried after the backoff. */
  #leftovers = new Set<number>()
  #backoff: { failures: number; untilMs: number; reason: string } | null = null
  #handoff: { fewest: number; startedMs: number; progressMs: number } | null = null

  constructor(options: SchedulerOptions, peer: PeerFacts, nowMs: number) {
    this.#options = options
    this.#deferMs = options.selfId < peer.id ? 0 : options.intervalMs / 4
    this.#peer = peer
    this.#lastUpMs = nowMs
    this.#roundDueMs = nowMs + options.intervalMs
  }

  observe(peer: PeerFacts, nowMs: number): void {
    if (peer.stage > this.#peer.stage) {
      this.#roundDueMs = Math.min(this.#roundDueMs, nowMs + this.#deferMs / stagesPerInterval)
    }
    this.#peer = peer
    if (peer.up && !this.wasUp) {
      this.#hasReturned = true
      this.#backoff = null
      if (peer.isFar)
        this.#heldUntilMs = nowMs + Math.min(farHoldMsMax, this.#options.intervalMs / 10)
      this.#roundDueMs = Math.min(this.#roundDueMs, nowMs + this.#promptMs() + this.#deferMs)
    }
    this.wasUp = peer.up
    if (peer.up) this.#lastUpMs = nowMs
    if (this.#leftovers.size > 0) {
      this.#leftovers = new Set(peer.partitions.filter((id) => this.#leftovers.has(id)))
    }
    if (peer.priority.length === 0) this.#priorityDueMs = null
    else this.#priorityDueMs ??= nowMs + this.#promptMs()
  }

  expedite(nowMs: number): void {
    this.#expeditedMs = Math.min(this.#expeditedMs, nowMs + this.#promptMs())
  }

  skipEmptyRound(nowMs: number): void {
    if (this.#dueMs > nowMs || this.#peer.round().length > 0) return
    this.#expeditedMs = Number.POSITIVE_INFINITY
    this.#scheduleRound(nowMs)
  }

  /** The reason why a due session cannot start; empty if it can. */
  obstacle(pauseReason: string, nowMs: number): string {
    const { id, up, partitions, hints, isRunning, isBlocked } = this.#peer
    const awaitsHints = this.#awaitsHints(up && pauseReason === '' ? hints : 0, nowMs)
    if (partitions.length === 0) return 'shares no partition with this node'
    if (!up) {
      const down = `${id} is down (for ${Math.round((nowMs - this.#lastUpMs) / 1000)} s)`
      return hints === 0 ? down : `${down}; ${hints} hints wait for it`
    }
    if (this.#peer.incompatibility !== null) return `waiting: ${this.#peer.incompatibility}`
    if (isRunning) return 'running'
    if (pauseReason !== '') return pauseReason
    if (isBlocked) return waitingForSession
    return awaitsHints ? `waiting: ${hints} hints are delivered first` : ''
  }

  get readyMs(): number {
    const allowedMs = Math.max(this.#heldUntilMs, this.#backoff?.untilMs ?? this.#heldUntilMs)
    if (this.#leftovers.size > 0) return allowedMs
    return Math.max(allowedMs, Math.min(this.#dueMs, this.#priorityDueMs ?? this.#dueMs))
  }

  waitReason(nowMs: number): string {
    const seconds = Math.ceil((this.readyMs - nowMs) / 1000)
    if (seconds <= 0) return waitingForSession
    if (this.#backoff === null || this.#backoff.untilMs <= nowMs)
      return `next round in ${seconds} s`
    return `waiting: ${this.#backoff.reason}; next try in ${seconds} s`
  }

  /** Orders urgent peers first, then the most overdue, then the most divergent. */
  compareTo(other: PeerSchedule, nowMs: number): number {
    return (
      Number(other.#isUrgent) - Number(this.#isUrgent) ||
      Math.min(this.#roundDueMs, nowMs) - Math.min(other.#roundDueMs, nowMs) ||
      other.#peer.divergence - this.#peer.divergence
    )
  }

  session(nowMs: number) {
    const isWholeRound = this.#dueMs <= nowMs
    if (isWholeRound) {
      this.#roundDueMs = this.#dueMs
      this.#expeditedMs = Number.POSITIVE_INFINITY
    }
    const round = isWholeRound ? this.#peer.round() : []
    const wanted = new Set([...round, ...this.#peer.priority, ...this.#leftovers])
    const partitions = this.#peer.partitions.filter((id) => wanted.has(id))
    return { peer: this.#peer.id, partitions, isWholeRound }
  }

  ended({ nowMs, isWholeRound }: SessionEnd, outcome: SessionOutcome): void {
    this.#priorityDueMs = null
    if (outcome.end !== 'done') return this.#backOff(outcome.reason, nowMs)
    let cause = ''
    for (const [partition, { verdict, reason }] of outcome.partitions) {
      if (verdict === 'equal') {
        this.#leftovers.delete(partition)
        this.#backoff = null
      } else {
        this.#leftovers.add(partition)
        cause ||= reason && `: ${reason}`
      }
    }
    const left = this.#leftovers.size
    if (left > 0) this.#backOff(`${left} partitions are left over${cause}`, nowMs)
    if (isWholeRound) this.#scheduleRound(nowMs)
  }

  provenByPeer(nowMs: number): void {
    this.#backoff = null
    this.#leftovers.clear()
    this.#scheduleRound(nowMs)
  }

  get #dueMs(): number {
    return Math.min(this.#roundDueMs, this.#expeditedMs)
  }

  get #isUrgent(): boolean {
    return this.#hasReturned || this.#peer.priority.length > 0
  }

  /**
   * A session waits while the hint backlog shrinks, or it would ship the same writes again. The
   * wait is safe, because a write is never proven while it is a hint.
   */
  #awaitsHints(hints: number, nowMs: number): boolean {
    const { intervalMs } = this.#options
    if (hints === 0) {
      this.#handoff = null
      return false
    }
    const startedMs = this.#handoff?.startedMs ?? nowMs
    if (this.#handoff === null || hints < this.#handoff.fewest) {
      this.#handoff = { fewest: hints, startedMs, progressMs: nowMs }
    }
    const isStalled = nowMs - this.#handoff.progressMs >= Math.min(hintStallMsMax, intervalMs)
    return !isStalled && nowMs - startedMs < hintWaitIntervalsMax * intervalMs
  }

  #scheduleRound(nowMs: number): void {
    const { intervalMs, random } = this.#options
    const jitter = 1 + (random.fraction() * 2 - 1) * jitterFraction
    this.#roundDueMs = nowMs + intervalMs * jitter + this.#deferMs
    this.#hasReturned = false
  }

  /**
   * A short delay that batches related events. Peers in other regions wait longer, so that rows
   * come from a nearby replica if one has them.
   */
  #promptMs(): number {
    const { intervalMs, random } = this.#options
    return Math.min(promptMsMax, intervalMs / 10) * (random.fraction() + (this.#peer.isFar ? 1 : 0))
  }

  #backOff(reason: string, nowMs: number): void {
    const { intervalMs, random } = this.#options
    const failures = (this.#backoff?.failures ?? 0) + 1
    const minMs = Math.min(retry.minMs, intervalMs / 2)
    const maxMs = Math.min(retry.maxMs, intervalMs)
    const untilMs = nowMs + backoffMs(failures, { minMs, maxMs }, random)
    this.#backoff = { failures, untilMs, reason }
  }
}
