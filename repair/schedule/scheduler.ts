import { peerBytesPerMsMin } from '../../core/limits.ts'
import { ascending } from '../../core/order.ts'
import type { RandomSource } from '../../core/ports.ts'
import { backoffMs } from '../../core/waiting.ts'
import { amountThat } from '../../core/wording.ts'
import type { SessionOutcome } from '../anti-entropy/session-outcome.ts'
import { RoomWait } from './room-wait.ts'
import { stagesPerInterval } from './round-planner.ts'
import { type QueueEntry, type SessionReason, waitingForSession } from './session-queue.ts'

interface SchedulerOptions {
  readonly selfId: string
  /** The time between two rounds with a peer. It may change while the scheduler runs. */
  readonly intervalMs: number
  readonly random: RandomSource
  /** Runs a session. The caller reports its outcome to `ended`. */
  readonly start: (session: BackgroundSession) => void
}

/**
 * The hints that a session waits for: those that any node keeps for this node or the peer. A node that serves no reads until
 * it is repaired waits for none.
 */
export interface AwaitedHints {
  readonly hints: number
  /** The size of the hints that are on their way. */
  readonly hintBytesInFlight: number
}

/** The state of a peer at one step of the scheduler. */
export interface RepairPeer extends AwaitedHints {
  readonly id: string
  /** See `Health.isOperational`. */
  readonly up: boolean
  /** Says that the disk of the peer or of this node hangs. Null if neither does. */
  readonly hang: string | null
  /** Says that the disk of the peer or of this node refuses values, and whether it takes deletes. Null if both have room. */
  readonly fullDisks: string | null
  readonly upForMs: number
  /** The peer is in another region. */
  readonly isFar: boolean
  /** Why this node can hold no session with the peer until one of them restarts, or null. */
  readonly incompatibility: string | null
  /** The partitions that both nodes replicate. */
  readonly partitions: readonly number[]
  /** The partitions that a round has to compare now. */
  readonly round: () => readonly number[]
  /** Whether the partition must wait, even if it has priority or is left over. See `RoundPlanner.awaitsDelegates`. */
  readonly awaitsDelegates: (partition: number) => boolean
  /** See `RoundPlanner.stageWith`. Each new stage brings the next round forward. */
  readonly stage: number
  /** The shared partitions that have a priority mark. */
  readonly priority: readonly number[]
  /** Whether a session that this node has initiated with the peer is running. */
  readonly isRunning: boolean
}

export interface BackgroundSession {
  readonly peer: string
  readonly partitions: readonly number[]
  /** The session covers a whole round, so the next round counts from its end. */
  readonly isWholeRound: boolean
}

interface PeerState {
  /** When a session is due, for each reason that applies. */
  readonly dueMs: Map<SessionReason, number>
  /** The partitions that the last sessions did not find equal. */
  readonly leftovers: Set<number>
  readonly roomWait: RoomWait
  /** The peer as it was at the previous step. */
  seen: { readonly up: boolean; readonly stage: number; readonly lastUpMs: number }
  /** Null unless the latest session has failed or has left partitions over. */
  backoff: Backoff | null
  /** Null unless hints are being delivered for the two nodes. */
  hintBacklog: HintBacklog | null
}

interface Backoff {
  /** The number of sessions in a row that have failed. */
  readonly failures: number
  readonly untilMs: number
  /** What went wrong in the latest of them, for operators. */
  readonly cause: string
}

interface HintBacklog {
  /** The smallest number of hints since `startedMs`. */
  readonly fewest: number
  readonly startedMs: number
  /** When the backlog last shrank. */
  readonly progressMs: number
  /** The most bytes that were on their way at once since `progressMs`. */
  readonly bytesInFlight: number
}

/** What background repair wants to do with one peer. */
interface PeerQueue {
  readonly entries: QueueEntry[]
  /** Why no session has started yet, for operators. */
  readonly waitReason: string
}

/** The reasons that call for a whole round. The other reasons concern single partitions. */
const roundReasons: readonly SessionReason[] = ['return', 'round', 'updates']
/** The time between two rounds varies by this part of the interval, in both directions. */
const jitterFraction = 0.1
const promptMsMax = 1000
const firstBackoffMs = 1000
const backoffMsMax = 60_000
/**
 * The longest time that a session waits after a peer in another region has come up. After a network partition, the links
 * return one by one, and only then report their hints. An earlier session would ship the hinted rows a second time.
 */
const farHoldMsMax = 3000
/** A session stops waiting for hints that make no progress for this long, beyond the time that their bytes may need. */
const hintStallMsMax = 10_000
/** A session waits at most this many intervals for hints, even if they make progress. */
const hintWaitIntervalsMax = 15

/**
 * Queues the sessions of background repair, and explains why a peer waits. Either node of a pair may initiate, and the
 * session counts for both. The caller supplies the monotonic time.
 */
export class Scheduler {
  readonly #options: SchedulerOptions
  readonly #states = new Map<string, PeerState>()

  constructor(options: SchedulerOptions) {
    this.#options = options
  }

  /** Returns the peer's entries for the queue, and why it has no session yet. `pauseReason` is null unless repair is paused. */
  queued(given: RepairPeer, pauseReason: string | null, nowMs: number): PeerQueue {
    const peer = this.#exceptWaitingForRoom(given, nowMs)
    const state = this.#observe(peer, nowMs)
    const awaitsHints = peer.up && pauseReason === null && peer.hints > 0
    state.hintBacklog = awaitsHints ? nextBacklog(state.hintBacklog, peer, nowMs) : null
    const obstacle = this.#obstacle(peer, state, pauseReason, nowMs)
    if (obstacle !== null) return { entries: [], waitReason: obstacle }
    const entries = this.#planEntries(peer, state, nowMs)
    const waitReason = state.roomWait.describe(nowMs) ?? describeWait(entries, state.backoff, nowMs)
    return { entries, waitReason }
  }

  /** Schedules a prompt round: the peer may have restarted unnoticed, with another disk. */
  cameUp(peer: string): void {
    const state = this.#states.get(peer)
    if (state !== undefined) state.seen = { ...state.seen, up: false }
  }

  /** Schedules a prompt round with a peer of this region, to pass on rows from another region. */
  expedite(peer: string, nowMs: number): void {
    const state = this.#states.get(peer)
    if (state === undefined) return
    // The session with the other region has kept the partitions busy, and has now ended.
    state.backoff = null
    bringForward(state, 'updates', nowMs + this.#promptMs({ isFar: false }))
  }

  /** Records the end of a session that this node initiated. */
  ended({ peer, isWholeRound }: BackgroundSession, outcome: SessionOutcome, nowMs: number): void {
    const state = this.#states.get(peer)
    if (state === undefined) return
    state.dueMs.delete('priority')
    for (const one of state.roomWait.sessionEnded(outcome, nowMs)) state.leftovers.delete(one)
    if (outcome.end !== 'done') return this.#backOff(state, outcome.reason, nowMs)
    let firstReason: string | null = null
    for (const [partition, { verdict, reason }] of outcome.partitions) {
      if (verdict === 'equal') {
        state.leftovers.delete(partition)
        state.backoff = null
      } else if (!state.roomWait.has(partition)) {
        state.leftovers.add(partition)
        if (reason !== '') firstReason ??= reason
      }
    }
    const left = state.leftovers.size
    if (left > 0) {
      const summary = `${amountThat(left, 'partition', 'is', 'are')} left over`
      this.#backOff(state, firstReason === null ? summary : `${summary}: ${firstReason}`, nowMs)
    }
    if (isWholeRound) this.#scheduleRound(peer, state, nowMs)
  }

  /** Records that a session of the peer has covered a whole round. */
  coveredByPeer(peer: string, nowMs: number): void {
    const state = this.#states.get(peer)
    if (state === undefined) return
    state.backoff = null
    state.leftovers.clear()
    this.#scheduleRound(peer, state, nowMs)
  }

  forget(peer: string): void {
    this.#states.delete(peer)
  }

  /** Returns the peer without the partitions that wait for room. Those whose wait is over become leftovers. */
  #exceptWaitingForRoom(peer: RepairPeer, nowMs: number): RepairPeer {
    const state = this.#states.get(peer.id)
    if (state === undefined) return peer
    const { roomWait, leftovers, seen } = state
    // A peer that has been away may have missed deletes.
    if ((peer.up && !seen.up) || peer.fullDisks !== roomWait.fullDisks) {
      roomWait.reset(peer.fullDisks)
      state.backoff = null
    }
    for (const partition of roomWait.takeDue(nowMs)) leftovers.add(partition)
    const isFree = (partition: number) => !roomWait.has(partition)
    return {
      ...peer,
      round: () => peer.round().filter(isFree),
      priority: peer.priority.filter(isFree)
    }
  }

  /** Updates the due times by what has changed since the previous step. */
  #observe(peer: RepairPeer, nowMs: number): PeerState {
    const { id, up, stage, partitions, priority } = peer
    const state: PeerState = this.#states.get(id) ?? {
      dueMs: new Map([['round', nowMs + this.#options.intervalMs]]),
      leftovers: new Set(),
      roomWait: new RoomWait(this.#options),
      seen: { up: false, stage, lastUpMs: nowMs },
      backoff: null,
      hintBacklog: null
    }
    this.#states.set(id, state)
    const { dueMs, leftovers, seen } = state
    const deferMs = this.#deferMs(id)
    // No round is ever planned this late, unless the interval has been shortened since.
    bringForward(state, 'round', nowMs + this.#options.intervalMs * (1 + jitterFraction) + deferMs)
    if (stage > seen.stage) bringForward(state, 'round', nowMs + deferMs / stagesPerInterval)
    if (up && !seen.up) {
      bringForward(state, 'return', nowMs + this.#promptMs(peer) + deferMs)
      state.backoff = null
    }
    state.seen = { up, stage, lastUpMs: up ? nowMs : seen.lastUpMs }
    for (const partition of leftovers) {
      if (!partitions.includes(partition)) leftovers.delete(partition)
    }
    if (leftovers.size === 0) dueMs.delete('leftover')
    else bringForward(state, 'leftover', nowMs)
    if (priority.length === 0) dueMs.delete('priority')
    else if (!dueMs.has('priority')) dueMs.set('priority', nowMs + this.#promptMs(peer))
    return state
  }

  /** Why no background session with the peer may start, even if one is due, or null if one may. */
  #obstacle(
    peer: RepairPeer,
    state: PeerState,
    pauseReason: string | null,
    nowMs: number
  ): string | null {
    const { id, up, partitions, hints, isRunning, incompatibility } = peer
    if (partitions.length === 0) return 'shares no partition with this node'
    if (peer.hang !== null) return peer.hang
    if (!up) {
      const down = `${id} is down (for ${Math.round((nowMs - state.seen.lastUpMs) / 1000)} s)`
      return hints === 0 ? down : `${down}; ${amountThat(hints, 'hint', 'waits', 'wait')} for it`
    }
    if (incompatibility !== null) return incompatibility
    if (isRunning) return 'running'
    if (pauseReason !== null) return pauseReason
    return this.#awaitsHints(state, nowMs)
      ? `${amountThat(hints, 'hint', 'is', 'are')} delivered first`
      : null
  }

  /**
   * Whether a session waits for hints. It does while their backlog shrinks, because it would ship the same writes again.
   * The wait is safe, because a write is never proven while it is a hint.
   */
  #awaitsHints({ hintBacklog }: PeerState, nowMs: number): boolean {
    const { intervalMs } = this.#options
    if (hintBacklog === null) return false
    const transferMs = hintBacklog.bytesInFlight / peerBytesPerMsMin
    const stallMs = Math.min(hintStallMsMax, intervalMs) + transferMs
    const isStalled = nowMs - hintBacklog.progressMs >= stallMs
    return !isStalled && nowMs - hintBacklog.startedMs < hintWaitIntervalsMax * intervalMs
  }

  /**
   * Returns one entry for each reason. Each entry has the partitions of all reasons, so one session serves them all. A due
   * round that has nothing to compare counts as done, and the next one is scheduled.
   */
  #planEntries(peer: RepairPeer, state: PeerState, nowMs: number): QueueEntry[] {
    const isRoundDue = roundReasons.some((reason) => (state.dueMs.get(reason) ?? Infinity) <= nowMs)
    const round = isRoundDue ? peer.round() : []
    const isWholeRound = round.length > 0
    if (isRoundDue && !isWholeRound) {
      state.dueMs.delete('updates')
      this.#scheduleRound(peer.id, state, nowMs)
    }
    const wanted = new Set([...round, ...peer.priority, ...state.leftovers])
    const partitions = [...wanted]
      .filter((partition) => !peer.awaitsDelegates(partition))
      .sort(ascending)
    // The session also gets the partitions that another session holds, so that they become leftovers.
    const start = () => {
      state.roomWait.sessionStarted(nowMs)
      // The round stays due until it succeeds. Rows that arrive from now on need another round.
      if (isWholeRound && state.dueMs.delete('updates')) bringForward(state, 'round', nowMs)
      this.#options.start({ peer: peer.id, partitions, isWholeRound })
    }
    const holdMs = peer.isFar ? Math.min(farHoldMsMax, this.#options.intervalMs / 10) : 0
    const cameUpMs = nowMs - peer.upForMs
    const earliestMs = Math.max(state.backoff?.untilMs ?? 0, cameUpMs + holdMs)
    return [...state.dueMs].map(([reason, atMs]) => ({
      partitions,
      peer: peer.id,
      dueMs: Math.max(atMs, earliestMs),
      reason,
      start
    }))
  }

  #scheduleRound(peer: string, { dueMs }: PeerState, nowMs: number): void {
    const { intervalMs, random } = this.#options
    const jitter = 1 + (random.fraction() * 2 - 1) * jitterFraction
    dueMs.set('round', nowMs + intervalMs * jitter + this.#deferMs(peer))
    dueMs.delete('return')
  }

  /** The node with the higher id waits this much longer, so that only one node of a pair initiates. */
  #deferMs(peer: string): number {
    return this.#options.selfId < peer ? 0 : this.#options.intervalMs / 4
  }

  /**
   * Returns a short random delay that batches related events. Peers in other regions wait longer, so that rows come from a nearby
   * replica if one has them.
   */
  #promptMs({ isFar }: Pick<RepairPeer, 'isFar'>): number {
    const { intervalMs, random } = this.#options
    const stepMs = Math.min(promptMsMax, intervalMs / 10)
    const steps = isFar ? 1 + random.fraction() : random.fraction()
    return steps * stepMs
  }

  #backOff(state: PeerState, cause: string, nowMs: number): void {
    const { intervalMs, random } = this.#options
    const limits = {
      minMs: Math.min(firstBackoffMs, intervalMs / 2),
      maxMs: Math.min(backoffMsMax, intervalMs)
    }
    const failures = (state.backoff?.failures ?? 0) + 1
    state.backoff = { failures, untilMs: nowMs + backoffMs(failures, limits, random), cause }
  }
}

/** Returns the backlog after a step that has seen these hints. */
function nextBacklog(
  before: HintBacklog | null,
  { hints, hintBytesInFlight: bytesInFlight }: AwaitedHints,
  nowMs: number
): HintBacklog {
  if (before !== null && hints >= before.fewest)
    return { ...before, bytesInFlight: Math.max(before.bytesInFlight, bytesInFlight) }
  return { fewest: hints, startedMs: before?.startedMs ?? nowMs, progressMs: nowMs, bytesInFlight }
}

/** Makes a session due for the reason at `atMs`, unless it is due earlier. */
function bringForward({ dueMs }: PeerState, reason: SessionReason, atMs: number): void {
  dueMs.set(reason, Math.min(atMs, dueMs.get(reason) ?? atMs))
}

function describeWait(
  entries: readonly QueueEntry[],
  backoff: Backoff | null,
  nowMs: number
): string {
  const seconds = Math.ceil((Math.min(...entries.map(({ dueMs }) => dueMs)) - nowMs) / 1000)
  if (seconds <= 0) return waitingForSession
  if (backoff === null || backoff.untilMs <= nowMs) return `next round in ${seconds} s`
  return `${backoff.cause}; next try in ${seconds} s`
}
