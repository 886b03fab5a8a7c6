import type { Clock, Timers } from '../../core/ports.ts'
import { politeBytesPerSecond, rateFractionMin } from './rate-control.ts'
import { TokenBucket } from './token-bucket.ts'

export interface BudgetOptions {
  readonly clock: Clock
  readonly timers: Timers
  /** See `NodePorts.cpuMs`. */
  readonly cpuMs: () => number
  /** The setting `repair.cpuShare`. */
  readonly cpuShare: number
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
/**
 * While clients are active, repair works only as long as the whole process uses less than this share of one core. That
 * counts the threads of LevelDB, the garbage collector and the compiler, which work for repair long after its own step.
 * It is the default of `repair.cpuShare`.
 */
export const defaultCpuShare = 1 / 2
/** Repair that is not urgent gets this part of the share, because one more failure would hurt the clients less. */
const usualPartOfShare = 2 / 3
/** The share counts as the limit of repair if repair has slept for a quarter of about this much recent time. */
const recentMs = 5000
/** If the clients alone use more than the share, repair sleeps this many times as long as it works, and so still ends. */
const usualSleepPerWorkMax = 9
/** Below this many requests in a second, repair does not sleep at all. */
const busyRequestsMin = 10
/** The longest sleep. The cap keeps one slow disk read from starving a session. */
const sleepMsMax = 100
/** The most processor time that repair makes up for. An earlier peak of the clients must not hold it back for long. */
const excessMsMax = 250
/** A replica stores about this many small rows in a millisecond. */
const rowsPerMs = 16
/** A stream of rows counts as running for this long after its latest page. */
const streamGapMs = 5000
/** The most work at a stretch. */
const tickMsMax = 25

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
  /** The processor time that the process has used beyond its share, and both clocks when that was computed. */
  #excess = { ms: 0, cpuMs: 0, atMs: 0 }
  #sleepUntilMs = 0
  /** The callers of `sleep`, in their order. */
  readonly #sleepers: (() => void)[] = []
  /** How much later than planned the last sleep ended. */
  #lateMs = 0
  #streamedMs = -Infinity
  /** The time that repair has recently slept, and when that was computed. */
  #slept = { ms: 0, atMs: 0 }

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

  /** Whether a session is streaming rows. That makes repair urgent, because a copy of many rows is missing. */
  get isStreaming(): boolean {
    return this.#options.clock.monotonic() < this.#streamedMs + streamGapMs
  }

  /** Whether the share of processor time is what holds repair back. */
  get isHeldByCpuShare(): boolean {
    return this.#recentSleepMs > recentMs / 4
  }

  get #recentSleepMs(): number {
    const { ms, atMs } = this.#slept
    return ms * Math.exp(Math.min(0, atMs - this.#options.clock.monotonic()) / recentMs)
  }

  /** The share of a core that the process may use now. */
  get #share(): number {
    const { cpuShare } = this.#options
    const fraction = Math.max(this.rateFraction, rateFractionMin)
    if (!this.#owner.isUrgent()) return cpuShare * usualPartOfShare * fraction
    // An operator who raises the share accepts slower requests. If they halved it, a fill would gain nothing.
    return cpuShare > defaultCpuShare ? cpuShare : cpuShare * fraction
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
    return Math.min(Math.max(tickMsMin, this.#lateMs / usualSleepPerWorkMax), tickMsMax)
  }

  /**
   * The number of rows that repair can handle in `tickMs`. They should be read together, because even a read of one row
   * waits for a turn of the event loop, and that time is charged too.
   */
  get rowsAtOnce(): number {
    return Math.ceil(this.tickMs * rowsPerMs)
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

  /** Charges a step that began at the monotonic time `sinceMs`. Any idle time afterwards counts as sleep. */
  worked(sinceMs: number, sleepPerWorkMax = usualSleepPerWorkMax): void {
    const nowMs = this.#options.clock.monotonic()
    if (nowMs <= sinceMs || !this.isBusy) return
    const share = this.#share
    const cpuMs = this.#options.cpuMs()
    const before = this.#excess
    const excessMs = before.ms + cpuMs - before.cpuMs - share * (nowMs - before.atMs)
    this.#excess = { ms: Math.min(Math.max(0, excessMs), excessMsMax), cpuMs, atMs: nowMs }
    const latestMs = Math.max(this.#sleepUntilMs, nowMs) + (nowMs - sinceMs) * sleepPerWorkMax
    this.#sleepUntilMs = Math.min(latestMs, nowMs + Math.min(this.#excess.ms / share, sleepMsMax))
  }

  /**
   * Resolves in a later tick, after the sleep that is due. While clients are active, the callers take turns, and only a
   * long tick wakes several. The requests that sessions have in flight would otherwise all take their steps at once, and a
   * client would wait for their sum.
   */
  sleep(): Promise<void> {
    return new Promise((resolve) => {
      if (this.#sleepers.push(resolve) === 1) this.#scheduleWaking()
    })
  }

  #scheduleWaking(): void {
    const { clock, timers } = this.#options
    const nowMs = clock.monotonic()
    const untilMs = Math.max(nowMs, this.#sleepUntilMs)
    this.#slept = { ms: this.#recentSleepMs + untilMs - nowMs, atMs: nowMs }
    const wake = () => {
      // The step of the previous caller may have been charged meanwhile.
      if (this.#sleepUntilMs < clock.monotonic() + 1) {
        this.#lateMs = Math.max(0, clock.monotonic() - Math.max(untilMs, this.#sleepUntilMs))
        const count = this.isBusy ? Math.floor(this.tickMs / tickMsMin) : Infinity
        for (const resolve of this.#sleepers.splice(0, count)) resolve()
      }
      if (this.#sleepers.length > 0) this.#scheduleWaking()
    }
    // A timer cannot wait for less than a millisecond.
    if (untilMs >= nowMs + 1) timers.set(wake, untilMs - nowMs)
    else timers.atEndOfTick(wake)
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
