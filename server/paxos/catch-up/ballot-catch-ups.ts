import type { Clock, RandomSource, TimerHandle, Timers } from '../../../core/ports.ts'
import { backoffMs } from '../../../core/waiting.ts'
import type { SessionOutcome } from '../../../repair/anti-entropy/session-outcome.ts'
import {
  type CatchUpGoals,
  hasCaughtUp,
  type PlannedCatchUp,
  type WantedCatchUp
} from '../../../repair/schedule/catch-up-driver.ts'
import type { Ring } from '../../../ring/ring.ts'
import { allPartitions } from '../../../ring/ring.ts'
import type { BallotExchange } from './ballot-exchange.ts'
import {
  type CatchUpAttempt,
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
  /** Called when `wanted` may have new entries. */
  readonly onQueued: () => void
}

/** When the next exchange of ballots with one peer is due. */
class ExchangePace {
  isAsking = false
  /** The questions in a row that concerned no new attempt. */
  repeats = 0
  askAtMs = 0
  readonly asked = new WeakSet<CatchUpAttempt>()
}

/** A partition in a running session. */
interface BegunCatchUp {
  readonly partition: number
  readonly attempt: CatchUpAttempt
  readonly session: NonNullable<CatchUpAttempt['session']>
}

/** After a start, a replica tries this long to catch up before it trusts its disk (rule 11). */
const trustAfterMs = 5000
/** A session locks its partitions on both nodes, and none of them counts before it has ended. */
const partitionsPerSession = 64
/**
 * No request waits for a ballot to be settled, and a failure leaves a third of them unsettled. If that is all that is open, the
 * steps are this far apart, so that the takeovers in between share one, and each starts one small session with each peer.
 */
const settling = { stepMs: 300, partitionsPerSession: 16 }
const wakeDelayMs = 10
const urgentPollMs = 100
const retry = { minMs: 100, maxMs: 2000 }
const retryWhileUnused = { minMs: 100, maxMs: 30_000 }

/**
 * The catch-ups that consistent buckets need. Each is an exchange of ballots, a session that `CatchUpDriver` runs, and a second
 * exchange that shows whether the source has restarted or found damage in between. A cluster without a consistent bucket needs
 * only the first exchange.
 */
export class BallotCatchUps implements CatchUpGoals {
  readonly kind = 'ballots'
  readonly #options: BallotCatchUpsOptions
  readonly #startedMs: number
  readonly #paces = new Map<string, ExchangePace>()
  /** The peers with which a session has begun to settle ballots since the last step. */
  readonly #settledWith = new Set<string>()
  /** Monotonic. */
  #steppedMs = -Infinity
  #ring: Ring | null = null
  /** The partitions that this node holds in that ring. */
  #partitions = new Map<number, PartitionCatchUp>()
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
    return [...this.#followRing().keys()].filter(
      (partition) => !this.#options.ballots.votes(partition)
    )
  }

  /** The partitions in which this node's disk is new, damaged or an old copy. */
  get unsound(): number[] {
    return this.abstentions.filter((one) => this.#options.ballots.rowOf(one).disk !== 'sound')
  }

  /** The state for operators, or null without a consistent bucket. `NodeVotes` in admin.proto describes the fields. */
  get report() {
    const { ballots } = this.#options
    if (!ballots.isInUse) return null
    const unsettled = [...this.#followRing().keys()].filter(
      (one) => ballots.proofStampOf(one) === null
    )
    return { abstentions: this.abstentions, unsound: this.unsound, unsettled: unsettled.length }
  }

  /** The partitions in which a membership change must wait for this node. */
  get holdups(): number[] {
    return [...this.#followRing().values()].flatMap((one) =>
      one.holdsChangeUp ? one.partition : []
    )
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
      for (const partition of this.#followRing().keys()) ballots.beginVoting(partition)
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
      if (this.#followRing().has(partition)) this.#options.ballots.acceptLoss(partition, absent)
    this.reconsider()
  }

  review(): WantedCatchUp[] {
    // A missing vote is more urgent than a low bound.
    const { votes = [], others = [] } = Object.groupBy(this.#open, ({ attempt }) =>
      attempt?.goal === 'vote' ? 'votes' : 'others'
    )
    const wanted = [...votes, ...others].flatMap(({ partition, sources, isSettling }) =>
      sources
        .filter((peer) => !isSettling || !this.#settledWith.has(peer))
        .map((peer) => ({ peer, partition }))
    )
    return Array.from(
      Map.groupBy(wanted, ({ peer }) => peer),
      ([peer, group]) => ({
        peer,
        partitions: group.map(({ partition }) => partition)
      })
    )
  }

  begin(peer: string, free: readonly number[]): PlannedCatchUp {
    const begun: BegunCatchUp[] = []
    let settled = 0
    // Partitions whose sessions keep failing must not starve the others.
    const sessionsOf = (partition: number) =>
      this.#partitions.get(partition)?.attempt?.sessions ?? 0
    for (const partition of free.toSorted((a, b) => sessionsOf(a) - sessionsOf(b))) {
      const catchUp = this.#followRing().get(partition)
      const attempt = catchUp?.attempt
      const theirs = attempt?.heard.get(peer)
      if (attempt?.session !== null || theirs === undefined || catchUp?.maySkip(theirs)) continue
      if (catchUp?.isSettling && ++settled > settling.partitionsPerSession) continue
      attempt.session = { peer, theirs }
      attempt.sessions++
      begun.push({ partition, attempt, session: attempt.session })
      if (begun.length === partitionsPerSession) break
    }
    if (settled > 0) this.#settledWith.add(peer)
    if (begun.length === 0) this.#wake()
    return {
      partitions: begun.map(({ partition }) => partition),
      scope: 'consistentKeys',
      lowBounds: new Map(
        begun.map(({ partition, session }) => [partition, session.theirs.lowBound])
      ),
      conclude: (outcome) => void this.#conclude(peer, begun, outcome)
    }
  }

  /** The partitions with an attempt in progress. */
  get #open(): PartitionCatchUp[] {
    return [...this.#followRing().values()].filter(({ attempt }) => attempt !== null)
  }

  readonly #wake = () => {
    if (this.#state !== 'waiting') return
    this.#state = 'woken'
    this.#stepIn(wakeDelayMs)
  }

  #stepIn(delayMs: number | null): void {
    const { timers } = this.#options
    timers.clear(this.#timer)
    this.#timer = delayMs === null ? null : timers.set(() => this.#step(), delayMs)
  }

  #step(): void {
    const { selfId, ballots, clock, isAvailable, pollMs, onQueued } = this.#options
    const restMs = this.#steppedMs + settling.stepMs - clock.monotonic()
    const isUrgent = this.#options.ring().phase !== 'settled' || this.abstentions.length > 0
    if (restMs > 0 && !isUrgent) {
      this.#state = 'waiting'
      return this.#stepIn(restMs)
    }
    this.#steppedMs = clock.monotonic()
    this.#settledWith.clear()
    const { hasWaited } = this
    for (const one of this.#followRing().values()) one.step(hasWaited)
    const open = this.#open
    for (const peer of this.#options.ring().memberIds)
      if (peer !== selfId && isAvailable(peer)) void this.#ask(peer, open)
    if (open.some(({ sources }) => sources.length > 0)) onQueued()
    this.#state = 'waiting'
    const hasGoals = open.length > 0
    if (hasGoals && ballots.isInUse) this.#stepIn(urgentPollMs)
    else this.#stepIn(hasGoals || ballots.isInUse ? pollMs : null)
  }

  /** Asks at once about a new attempt, and repeats the question with backoff while the attempt lasts. */
  async #ask(peer: string, open: readonly PartitionCatchUp[]): Promise<void> {
    const { ballots, exchange, clock, random } = this.#options
    const ring = this.#options.ring()
    const pace = this.#paces.getOrInsertComputed(peer, () => new ExchangePace())
    if (pace.isAsking) return
    const asked = open.flatMap(({ partition, attempt }) =>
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

  /** A session counts only if a second exchange shows that its source has kept its start counter. */
  async #conclude(
    peer: string,
    begun: readonly BegunCatchUp[],
    outcome: SessionOutcome
  ): Promise<void> {
    const { ballots, exchange } = this.#options
    const partitions = begun.map(({ partition }) => partition)
    const hasHelped = partitions.some((partition) => hasCaughtUp(outcome, partition))
    const after = hasHelped ? await exchange.ask(peer, partitions) : null
    if (this.#state === 'stopped') return
    for (const [i, { partition, attempt, session }] of begun.entries()) {
      if (attempt.session !== session) continue
      attempt.session = null
      const isSameSource = after?.[i]?.start === session.theirs.start
      const isSameAttempt = this.#followRing().get(partition)?.attempt === attempt
      if (!hasCaughtUp(outcome, partition) || !isSameSource || !isSameAttempt) continue
      attempt.caughtUp.set(peer, session.theirs)
      ballots.raiseLowBound(partition, session.theirs.lowBound)
    }
    this.#wake()
  }

  /** Returns this node's partitions. They start anew with each ring epoch, because only the answers and sessions of one add up. */
  #followRing(): Map<number, PartitionCatchUp> {
    const ring = this.#options.ring()
    if (ring === this.#ring) return this.#partitions
    this.#ring = ring
    this.#partitions = new Map()
    for (const partition of allPartitions(ring)) {
      if (!ring.holds(partition, this.#options.selfId)) continue
      this.#partitions.set(partition, new PartitionCatchUp(this.#options, ring, partition))
    }
    return this.#partitions
  }
}
