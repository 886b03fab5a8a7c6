import type { Clock, Log, TimerHandle, Timers } from '../../core/ports.ts'
import { ForegroundLatency } from './foreground-latency.ts'
import { type Load, type Pace, RateControl, type RateLimits } from './rate-control.ts'
import { TokenBucket } from './token-bucket.ts'
import { WorkShare } from './budget.ts'

export interface GovernorOptions extends RateLimits {
  readonly clock: Clock
  readonly timers: Timers
  readonly log: Log
  readonly bytesPerSecondMaxAcrossRegions: number
  /** Whether the peer is in another region. */
  readonly isFar: (peer: string) => boolean
  readonly sample: () => Pick<Load, 'eventLoopDelayMs' | 'pendingBytes' | 'isUrgent'>
}

const stepMs = 250

/**
 * The one budget of a node's background work. Anti-entropy, hint delivery and the scrub all draw on
 * it, and it shrinks when client requests slow down. Its timer runs only while there is load.
 */
export class Governor {
  readonly foreground: ForegroundLatency
  readonly share: WorkShare
  readonly #options: GovernorOptions
  readonly #control: RateControl
  readonly #all: TokenBucket
  readonly #acrossRegions: TokenBucket
  #load: Load
  #timer: TimerHandle | null = null
  #isClosed = false

  constructor(options: GovernorOptions) {
    this.#options = options
    this.foreground = new ForegroundLatency(options.clock, () => this.#wake())
    this.share = new WorkShare({
      ...options,
      requestsPerSecond: () => this.foreground.requestsPerSecond
    })
    this.#control = new RateControl(options)
    this.#all = new TokenBucket(options, options.bytesPerSecondMax)
    this.#acrossRegions = new TokenBucket(options, options.bytesPerSecondMaxAcrossRegions)
    this.#load = this.#sample()
  }

  get pace(): Pace {
    return this.#control.pace
  }

  get bytesPerSecondMax(): number {
    return this.#options.bytesPerSecondMax
  }

  /** The current rate as a fraction of the full rate. */
  get rateFraction(): number {
    return this.pace.bytesPerSecond / this.bytesPerSecondMax
  }

  /** The latest sample. An idle governor takes one on demand. */
  get load(): Load {
    const ageMs = Math.abs(this.#options.clock.now() - this.#load.nowMs)
    if (this.#timer === null && ageMs > stepMs) this.#load = this.#sample()
    return this.#load
  }

  get takenBytes(): { readonly all: number; readonly acrossRegions: number } {
    return { all: this.#all.takenBytes, acrossRegions: this.#acrossRegions.takenBytes }
  }

  /** Resolves when the bytes may be sent to or fetched from the peer. See `TokenBucket.take`. */
  async take(bytes: number, peer: string, isWanted?: () => boolean): Promise<void> {
    this.#wake()
    if (this.#options.isFar(peer)) await this.#acrossRegions.take(bytes, isWanted)
    await this.#all.take(bytes, isWanted)
  }

  /** Releases all waiting callers. */
  close(): void {
    this.#isClosed = true
    if (this.#timer !== null) this.#options.timers.clear(this.#timer)
    this.#all.close()
    this.#acrossRegions.close()
  }

  #wake(): void {
    if (this.#isClosed) return
    this.#timer ??= this.#options.timers.set(() => this.#step(), stepMs)
  }

  #step(): void {
    const { log, bytesPerSecondMaxAcrossRegions } = this.#options
    const before = this.pace
    this.#timer = null
    this.#load = this.#sample()
    const pace = this.#control.step(this.#load)
    this.#all.setRate(pace.bytesPerSecond)
    this.#acrossRegions.setRate(bytesPerSecondMaxAcrossRegions * this.rateFraction)
    if (pace.state !== before.state) log.info({ ...pace }, `repair is ${pace.state}`)
    if (!this.#control.isAtRest || this.#load.foregroundP99Ms !== null) this.#wake()
  }

  #sample(): Load {
    const { clock, sample } = this.#options
    return { nowMs: clock.now(), foregroundP99Ms: this.foreground.percentileMs(0.99), ...sample() }
  }
}
