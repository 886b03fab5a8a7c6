import type { Clock, Timers } from '../../core/ports.ts'
import { politeBytesPerSecond } from './rate-control.ts'
import { TokenBucket } from './token-bucket.ts'

export interface BudgetOptions {
  readonly clock: Clock
  readonly timers: Timers
  readonly bytesPerSecondMax: number
  readonly bytesPerSecondMaxAcrossRegions: number
  /** Whether the peer is in another region. */
  readonly isFar: (peer: string) => boolean
}

/** What the budget needs from its governor. */
interface BudgetOwner {
  /** The rate of client requests on this node. */
  readonly requestsPerSecond: () => number
  /** Called whenever repair asks for bytes. */
  readonly onTake: () => void
  /** See `GovernorSample.isUrgent`. */
  readonly isUrgent: () => boolean
}

/** The least time that repair works before it yields to the event loop, while clients are active. */
const tickMsMin = 2
/** The same without clients. It is longer, so that the disk gets fewer and larger batches. */
const tickMsIdle = 8
/** Under heavy load, repair sleeps this many times as long as it works, and so gets a fifth of the time. */
const sleepPerWorkDefault = 4
/** Urgent repair gets half of the time, because one more failure would hurt the clients more. */
const sleepPerUrgentWork = 1
/** At this request rate, repair sleeps as long as it works. The sleep grows in proportion. */
const requestsAtEqualSleep = 50
/** Below this many requests in a second, repair does not sleep at all. */
const busyRequestsMin = 10
/** The longest sleep. The cap keeps one slow disk read from starving a session. */
const sleepMsMax = 100
/** An estimate of how many small rows are merged or deleted in a millisecond. */
const rowsPerMs = 32
/** A stream of rows counts as running for this long after its latest page. */
const streamGapMs = 5000
/** The most work at a stretch. More work could not be paid for with the longest sleep. */
const tickMsMax = sleepMsMax / sleepPerWorkDefault

/**
 * The bytes and processor time that all repair on a node shares. Time counts as well as bytes,
 * because finding differences costs more than shipping them.
 */
export class Budget {
  readonly #options: BudgetOptions
  readonly #owner: BudgetOwner
  readonly #all: TokenBucket
  readonly #acrossRegions: TokenBucket
  readonly #forVotes: TokenBucket
  /** The fraction of the full rates that the governor allows; 0 while paused. */
  rateFraction = 1
  #sleepUntilMs = 0
  /** How much later than planned the last sleep ended. */
  #lateMs = 0
  #streamedMs = -Infinity

  constructor(options: BudgetOptions, owner: BudgetOwner) {
    this.#options = options
    this.#owner = owner
    this.#all = new TokenBucket(options, options.bytesPerSecondMax)
    this.#forVotes = new TokenBucket(options, options.bytesPerSecondMax)
    this.#acrossRegions = new TokenBucket(options, options.bytesPerSecondMaxAcrossRegions)
  }

  /** Applies the governor's pace. `fraction` is the share of the full rates that `bytesPerSecond` amounts to. */
  setRate(bytesPerSecond: number, fraction: number): void {
    this.rateFraction = fraction
    this.#all.setRate(bytesPerSecond)
    this.#forVotes.setRate(this.#options.bytesPerSecondMax)
    this.#acrossRegions.setRate(fraction * this.#options.bytesPerSecondMaxAcrossRegions)
  }

  /** Whether there are enough client requests for repair to sleep. */
  get isBusy(): boolean {
    return this.#owner.requestsPerSecond() >= busyRequestsMin
  }

  /** Whether a replica or a membership change is waiting for repair. */
  get isUrgent(): boolean {
    return this.#owner.isUrgent()
  }

  /** Whether a session is streaming rows. That makes repair urgent, because a copy of many rows is missing. */
  get isStreaming(): boolean {
    return this.#options.clock.monotonic() < this.#streamedMs + streamGapMs
  }

  /** Records that a session has shipped a page of a stream. */
  noteStream(): void {
    this.#streamedMs = this.#options.clock.monotonic()
  }

  /**
   * The milliseconds of work after which repair yields to the event loop. They grow with the delay of the event loop, so
   * that repair keeps its share of the time. Batch requests can block the loop for 100 ms at a time. If repair got only
   * 2 ms after each of them, no session would end.
   */
  get tickMs(): number {
    if (!this.isBusy) return tickMsIdle
    return Math.min(Math.max(tickMsMin, this.#lateMs / this.#sleepPerWork), tickMsMax)
  }

  /**
   * The number of rows that repair can handle in `tickMs`. They should be read together, because even a read of one row
   * waits for a turn of the event loop, and that time is charged too.
   */
  get rowsAtOnce(): number {
    return Math.ceil(this.tickMs * rowsPerMs)
  }

  get #sleepPerWork(): number {
    return this.isUrgent ? sleepPerUrgentWork : sleepPerWorkDefault
  }

  /** The bytes that repair has taken since the node started. */
  get takenBytes(): { readonly all: number; readonly acrossRegions: number } {
    return { all: this.#all.takenBytes, acrossRegions: this.#acrossRegions.takenBytes }
  }

  /** Whether the peer is in this region, and the present rate is so high that only the two nodes limit a transfer. */
  isAmpleFor(peer: string): boolean {
    return this.#all.bytesPerSecond > politeBytesPerSecond && !this.#options.isFar(peer)
  }

  /** Resolves when the bytes may be sent to or fetched from the peer. See `TokenBucket.take`. */
  async take(bytes: number, peer: string, isWanted?: () => boolean): Promise<void> {
    this.#owner.onTake()
    if (this.#options.isFar(peer)) await this.#acrossRegions.take(bytes, isWanted)
    await this.#all.take(bytes, isWanted)
  }

  /**
   * Like `take`, for a catch-up of consistent keys. Its bytes wait only for those of other such catch-ups. They are
   * charged to the rest of repair afterwards, which waits in their place.
   */
  async takeForVotes(bytes: number, peer: string, isWanted?: () => boolean): Promise<void> {
    this.#owner.onTake()
    if (this.#options.isFar(peer)) await this.#acrossRegions.take(bytes, isWanted)
    await this.#forVotes.take(bytes, isWanted)
    void this.#all.take(bytes)
  }

  /** Charges the monotonic time since `sinceMs`. Any idle time afterwards counts as sleep. */
  worked(sinceMs: number, sleepPerWorkMax = this.#sleepPerWork): void {
    const nowMs = this.#options.clock.monotonic()
    if (nowMs <= sinceMs || !this.isBusy) return
    const demand = this.#owner.requestsPerSecond() / requestsAtEqualSleep
    const sleepMs = (nowMs - sinceMs) * Math.min(demand, sleepPerWorkMax)
    this.#sleepUntilMs = Math.min(Math.max(this.#sleepUntilMs, nowMs) + sleepMs, nowMs + sleepMsMax)
  }

  /** Resolves in a later tick, after the sleep that is due. */
  sleep(): Promise<void> {
    const { clock, timers } = this.#options
    const nowMs = clock.monotonic()
    const untilMs = Math.max(nowMs, this.#sleepUntilMs)
    return new Promise((resolve) => {
      const wake = () => {
        this.#lateMs = clock.monotonic() - untilMs
        resolve()
      }
      // A timer cannot wait for less than a millisecond.
      if (untilMs >= nowMs + 1) timers.set(wake, untilMs - nowMs)
      else timers.atEndOfTick(wake)
    })
  }

  /** Charges the work and sleeps if it has filled a tick. Returns the next `sinceMs`. */
  async giveWay(sinceMs: number, sleepPerWorkMax?: number): Promise<number> {
    const { clock } = this.#options
    if (clock.monotonic() < sinceMs + this.tickMs) return sinceMs
    this.worked(sinceMs, sleepPerWorkMax)
    await this.sleep()
    return clock.monotonic()
  }

  /** Releases all callers of `take`. */
  close(): void {
    for (const bucket of [this.#all, this.#acrossRegions, this.#forVotes]) bucket.close()
  }
}
