import type { Clock, Timers } from '../../core/ports.ts'
import { Pacer, type PacerOptions, sleepPerWorkMax } from './pacer.ts'
import { politeBytesPerSecond, rateFractionMin } from './rate-control.ts'
import { TokenBucket } from './token-bucket.ts'

export interface BudgetOptions {
  readonly clock: Clock
  readonly timers: Timers
  /** See `NodePorts.cpuMs`. */
  readonly cpuMs: () => number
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
}

/** The shortest steps of the two classes of work, while clients are active. */
const tickMsMin = { routine: 2, recovery: 4 }
/**
 * While clients are active, routine work runs only as long as the whole process uses less than this share of one core. That
 * counts the threads of LevelDB, the garbage collector and the compiler, which work for repair long after its own step.
 */
const routineCpuShare = 1 / 3
/** The most processor time that routine work makes up for. An earlier peak of the clients must not hold it back for long. */
const excessMsMax = 250
/** Below this many requests in a second, repair does not sleep at all. */
const busyRequestsMin = 10
/** Recovery counts as running for this long after its latest step. */
const recoveryGapMs = 5000

/**
 * The bytes and the time that all background work on a node shares (docs/internals/repair.md#pacing). Time counts as well as
 * bytes, because finding differences costs more than shipping them.
 */
export class Budget {
  /** Paces the work that can wait: the scrub, the search for differences, backups, counting and collecting. */
  readonly routine: Pacer
  /** Paces the work that restores a missing copy. It sleeps only if the governor has lowered the rate. */
  readonly recovery: Pacer
  readonly #options: BudgetOptions
  readonly #owner: BudgetOwner
  readonly #all: TokenBucket
  readonly #acrossRegions: TokenBucket
  readonly #forVotes: TokenBucket
  /** The fraction of the full rates that the governor allows; 0 while paused. */
  rateFraction = 1
  /** The processor time that the process has used beyond its share, and both clocks when that was computed. */
  #excess = { ms: 0, cpuMs: 0, atMs: 0 }

  constructor(options: BudgetOptions, owner: BudgetOwner) {
    this.#options = options
    this.#owner = owner
    this.#all = new TokenBucket(options, options.bytesPerSecondMax)
    this.#forVotes = new TokenBucket(options, options.bytesPerSecondMax)
    this.#acrossRegions = new TokenBucket(options, options.bytesPerSecondMaxAcrossRegions)
    const { clock, timers } = options
    const pacerOf = (tickMsMin: number, sleepAfter: PacerOptions['sleepAfter']) =>
      new Pacer({ clock, timers, isBusy: () => this.isBusy, tickMsMin, sleepAfter })
    this.routine = pacerOf(tickMsMin.routine, (...step) => this.#sleepAfterRoutine(...step))
    this.recovery = pacerOf(tickMsMin.recovery, (...step) => this.#sleepAfterRecovery(...step))
  }

  /** Applies the governor's pace. `fraction` is the share of the time, and `farFraction` that of the bytes between regions. */
  setRate(bytesPerSecond: number, fraction: number, farFraction = fraction): void {
    this.rateFraction = fraction
    this.#all.setRate(bytesPerSecond)
    this.#forVotes.setRate(this.#options.bytesPerSecondMax)
    this.#acrossRegions.setRate(farFraction * this.#options.bytesPerSecondMaxAcrossRegions)
  }

  /** Whether there are enough client requests for repair to sleep. */
  get isBusy(): boolean {
    return this.#owner.requestsPerSecond() >= busyRequestsMin
  }

  /** Whether this node is restoring a missing copy, its own or a peer's. */
  get isRecovering(): boolean {
    return this.#options.clock.monotonic() < this.recovery.workedMs + recoveryGapMs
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

  /** Routine work sleeps until the process is within its share. If the clients alone exceed that, it keeps a tenth of the time. */
  #sleepAfterRoutine(sinceMs: number, nowMs: number, untilMs: number): number {
    const share = routineCpuShare * this.#fraction
    const cpuMs = this.#options.cpuMs()
    const before = this.#excess
    const excessMs = before.ms + cpuMs - before.cpuMs - share * (nowMs - before.atMs)
    this.#excess = { ms: Math.min(Math.max(0, excessMs), excessMsMax), cpuMs, atMs: nowMs }
    const latestMs = Math.max(untilMs, nowMs) + (nowMs - sinceMs) * sleepPerWorkMax
    return Math.min(latestMs, nowMs + this.#excess.ms / share)
  }

  /**
   * Recovery gets the governor's fraction of the time. A step yields when it has filled its tick, so any further time was spent
   * waiting for the disk, a peer or the clients. That time is not charged, and counts as sleep.
   */
  #sleepAfterRecovery(sinceMs: number, nowMs: number, untilMs: number): number {
    const workMs = Math.min(nowMs - sinceMs, this.recovery.tickMs)
    return Math.max(untilMs, sinceMs + workMs) + workMs * (1 / this.#fraction - 1)
  }

  /** The governor's fraction. Work that goes on during a pause keeps the lowest one. */
  get #fraction(): number {
    return Math.max(this.rateFraction, rateFractionMin)
  }

  /** Releases all callers of `take`. */
  close(): void {
    for (const bucket of [this.#all, this.#acrossRegions, this.#forVotes]) bucket.close()
  }
}
