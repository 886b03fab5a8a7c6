import { backoffMs } from '../../../core/backoff.ts'
import type { Clock, RandomSource, TimerHandle, Timers } from '../../../core/ports.ts'
import type { OutgoingSessions } from '../../../repair/schedule/outgoing-sessions.ts'
import type { QueueEntry } from '../../../repair/schedule/session-queue.ts'
import type { Ring } from '../../../ring/ring.ts'
import type { BallotExchange } from './ballot-exchange.ts'
import { mayHaveRows } from './catch-up-goals.ts'
import {
  type Attempt,
  PartitionCatchUp,
  type PartitionCatchUpOptions
} from './partition-catch-up.ts'

interface BallotCatchUpsOptions extends PartitionCatchUpOptions {
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  readonly pollMs: number
  readonly ring: () => Ring
  readonly exchange: BallotExchange
  /** Stages the watermarks that sessions have brought. */
  readonly flushWatermarks: () => void
  /** Called when `queued` may have new entries. */
  readonly onQueued: () => void
}

/** When the next question and the next session with one peer are due. */
class PeerPace {
  isAsking = false
  /** The questions in a row that concerned no new attempt. */
  repeats = 0
  askAtMs = 0
  failures = 0
  sessionAtMs = 0
  readonly asked = new WeakSet<Attempt>()
}

/** After a start, a replica tries this long to catch up before it trusts its disk (rule 11). */
export const trustAfterMs = 5000
/** The name under which the sessions are reported. */
export const ballotRunName = 'consistent'
/** A session locks its partitions on both nodes, and none of them counts before it has ended. */
const partitionsPerSession = 64
/** The takeovers that follow a failure share their sessions. */
const wakeDelayMs = 10
const urgentPollMs = 100
const retry = { minMs: 100, maxMs: 2000 }
const retryWhileUnused = { minMs: 100, maxMs: 30_000 }

/**
 * Runs the catch-ups that consistent buckets need. Each is an exchange of ballots, a catch-up session, and a second exchange
 * that shows whether the source has restarted or found damage in between. A cluster without a consistent bucket needs
 * only the first exchange.
 */
export class BallotCatchUps {
  readonly #options: BallotCatchUpsOptions
  readonly #startedMs: number
  readonly #paces = new Map<string, PeerPace>()
  #ring: Ring | null = null
  /** The partitions that this node holds in that ring. */
  #partitions = new Map<number, PartitionCatchUp>()
  /** The partitions that had a goal at the last step. */
  #open: PartitionCatchUp[] = []
  #timer: TimerHandle | null = null
  #state: 'stopped' | 'waiting' | 'woken' = 'stopped'

  constructor(options: BallotCatchUpsOptions) {
    this.#options = options
    this.#startedMs = options.clock.monotonic()
    options.ballots.onChange = this.#wake
    options.ballots.onOldVersion = (partition, ballot, sender) =>
      this.#partitions.get(partition)?.noteOldVersion(ballot, sender)
  }

  /** The partitions that this node holds and in which it does not vote. */
  get abstentions(): number[] {
    return [...this.#current().keys()].filter(
      (partition) => !this.#options.ballots.votes(partition)
    )
  }

  /** The partitions in which this node's disk is new, damaged or an old copy. */
  get unsound(): number[] {
    return this.abstentions.filter((one) => this.#options.ballots.rowOf(one).disk !== 'sound')
  }

  /** The state for operators, or null without a consistent bucket. `NodeVotes` in overview.proto describes the fields. */
  get report() {
    const { ballots } = this.#options
    if (!ballots.isInUse) return null
    const unsettled = [...this.#current().keys()].filter(
      (one) => ballots.proofStampOf(one) === null
    )
    return { abstentions: this.abstentions, unsound: this.unsound, unsettled: unsettled.length }
  }

  /** The partitions in which a membership change must wait for this node. */
  get holdups(): number[] {
    return [...this.#current().values()].flatMap((one) => (one.holdsChangeUp ? one.partition : []))
  }

  /** Whether an intact disk would vote as soon as another replica fails. */
  get hasWaited(): boolean {
    return this.#options.clock.monotonic() >= this.#startedMs + trustAfterMs
  }

  /** An initial member votes at once, because no earlier vote of it can exist. */
  start(isInitialMember: boolean): void {
    const { ballots } = this.#options
    if (isInitialMember) {
      ballots.starts.hasStarted = true
      for (const partition of this.#current().keys()) ballots.beginVoting(partition)
    }
    this.#state = 'waiting'
    this.#wake()
  }

  stop(): void {
    this.#stepIn(null)
    this.#state = 'stopped'
  }

  /** Call it when the ring, the buckets or the reachable peers have changed. */
  readonly reconsider = (): void => {
    for (const pace of this.#paces.values()) Object.assign(pace, { repeats: 0, askAtMs: 0 })
    this.#wake()
  }

  /** See `Ballots.acceptLoss`. It ignores the partitions that this node does not hold. */
  acceptLoss(partitions: readonly number[], absent: readonly string[]): void {
    for (const partition of partitions)
      if (this.#current().has(partition)) this.#options.ballots.acceptLoss(partition, absent)
    this.reconsider()
  }

  /** Returns the entries for the session queue. */
  queued(run: OutgoingSessions['run']): QueueEntry[] {
    this.#current()
    // A missing vote is more urgent than a low bound.
    const { votes = [], others = [] } = Object.groupBy(this.#open, ({ attempt }) =>
      attempt?.goal === 'vote' ? 'votes' : 'others'
    )
    const wanted = [...votes, ...others].flatMap(({ partition, sources }) =>
      sources.map((peer) => ({ peer, partition }))
    )
    return Array.from(
      Map.groupBy(wanted, ({ peer }) => peer),
      ([peer, group]) => ({
        peer,
        partitions: group.map(({ partition }) => partition),
        dueMs: this.#paceOf(peer).sessionAtMs,
        reason: 'ballots',
        start: (free) => void this.#catchUp(run, peer, free)
      })
    )
  }

  readonly #wake = (): void => {
    if (this.#state !== 'waiting') return
    this.#state = 'woken'
    this.#stepIn(wakeDelayMs)
  }

  #stepIn(delayMs: number | null): void {
    const { timers } = this.#options
    if (this.#timer !== null) timers.clear(this.#timer)
    this.#timer = delayMs === null ? null : timers.set(() => this.#step(), delayMs)
  }

  #step(): void {
    const { selfId, ballots, isUp, pollMs, onQueued } = this.#options
    const all = [...this.#current().values()]
    const { hasWaited } = this
    for (const one of all) one.conclude(hasWaited)
    this.#open = all.filter(({ attempt }) => attempt !== null)
    for (const peer of this.#options.ring().memberIds)
      if (peer !== selfId && isUp(peer)) void this.#ask(peer)
    if (this.#open.some(({ sources }) => sources.length > 0)) onQueued()
    this.#state = 'waiting'
    const hasGoals = this.#open.length > 0
    if (hasGoals && ballots.isInUse) this.#stepIn(urgentPollMs)
    else this.#stepIn(hasGoals || ballots.isInUse ? pollMs : null)
  }

  /** Asks at once about a new attempt, and repeats the question with backoff while the attempt lasts. */
  async #ask(peer: string): Promise<void> {
    const { ballots, exchange, clock, random } = this.#options
    const ring = this.#options.ring()
    const pace = this.#paceOf(peer)
    if (pace.isAsking) return
    const asked = this.#open.flatMap(({ partition, attempt }) =>
      attempt !== null && ring.replicas(partition).includes(peer) ? { partition, attempt } : []
    )
    if (asked.some(({ attempt }) => !pace.asked.has(attempt))) pace.repeats = 0
    else if (asked.length === 0 || clock.monotonic() < pace.askAtMs) return
    for (const { attempt } of asked) pace.asked.add(attempt)
    const isNeeded = ballots.isInUse || ring.phase === 'joint'
    pace.askAtMs =
      clock.monotonic() + backoffMs(++pace.repeats, isNeeded ? retry : retryWhileUnused, random)
    pace.isAsking = true
    const answers = await exchange.ask(
      peer,
      asked.map(({ partition }) => partition)
    )
    pace.isAsking = false
    for (const [i, theirs] of answers?.entries() ?? []) asked[i]?.attempt.heard.set(peer, theirs)
    this.#wake()
  }

  async #catchUp(
    run: OutgoingSessions['run'],
    peer: string,
    free: readonly number[]
  ): Promise<void> {
    const { ballots, exchange, flushWatermarks, clock, random } = this.#options
    const begun = this.#beginSessions(peer, free)
    const pace = this.#paceOf(peer)
    if (begun.length === 0) return this.#wake()
    const partitions = begun.map(({ partition }) => partition)
    const lowBounds = new Map(
      begun.map(({ partition, session }) => [partition, session.theirs.lowBound])
    )
    const outcome = await run({ peer, partitions, catchesUp: true, lowBounds }, ballotRunName)
    const isCaughtUp = (partition: number) =>
      outcome.partitions.get(partition)?.verdict === 'caughtUp'
    pace.failures = partitions.some(isCaughtUp) ? 0 : pace.failures + 1
    pace.sessionAtMs =
      pace.failures === 0 ? 0 : clock.monotonic() + backoffMs(pace.failures, retry, random)
    const after = pace.failures === 0 ? await exchange.ask(peer, partitions) : null
    if (this.#state === 'stopped') return
    flushWatermarks()
    for (const [i, { partition, attempt, session }] of begun.entries()) {
      if (attempt.session !== session) continue
      attempt.session = null
      const isSameSource = after?.[i]?.start === session.theirs.start
      if (
        !isCaughtUp(partition) ||
        !isSameSource ||
        this.#current().get(partition)?.attempt !== attempt
      )
        continue
      attempt.caughtUp.set(peer, session.theirs)
      ballots.raiseLowBound(partition, session.theirs.lowBound)
    }
    this.#wake()
  }

  #beginSessions(peer: string, free: readonly number[]) {
    const begun = []
    for (const partition of free) {
      const attempt = this.#current().get(partition)?.attempt
      const theirs = attempt?.heard.get(peer)
      if (attempt?.session !== null || theirs === undefined || !mayHaveRows(theirs)) continue
      const session = { peer, theirs }
      attempt.session = session
      if (begun.push({ partition, attempt, session }) === partitionsPerSession) break
    }
    return begun
  }

  /** Only the answers and sessions of one ring epoch add up. */
  #current(): Map<number, PartitionCatchUp> {
    const ring = this.#options.ring()
    if (ring === this.#ring) return this.#partitions
    this.#ring = ring
    this.#open = []
    this.#partitions = new Map()
    for (let partition = 0; partition < ring.partitions; partition++) {
      if (!ring.holds(partition, this.#options.selfId)) continue
      this.#partitions.set(partition, new PartitionCatchUp(this.#options, ring, partition))
    }
    return this.#partitions
  }

  #paceOf(peer: string): PeerPace {
    const pace = this.#paces.get(peer) ?? new PeerPace()
    this.#paces.set(peer, pace)
    return pace
  }
}
