import type { Log, TimerHandle } from '../../core/ports.ts'
import { Budget, type BudgetOptions } from './budget.ts'
import { ForegroundLatency } from './foreground-latency.ts'
import {
  type GovernorSample,
  type Pace,
  RateControl,
  type RateLimits,
  urgentBytesFractionMin
} from './rate-control.ts'

export interface GovernorOptions extends RateLimits, BudgetOptions {
  readonly log: Log
  readonly sample: () => Pick<GovernorSample, 'eventLoopDelayMs' | 'pendingBytes' | 'isUrgent'>
}

const stepMs = 250

/**
 * Adjusts the budget of anti-entropy, hint delivery and the scrub to the load on the node. Its
 * timer runs only while there is load.
 */
export class Governor {
  readonly foreground: ForegroundLatency
  readonly budget: Budget
  readonly #options: GovernorOptions
  readonly #control: RateControl
  #load: GovernorSample
  #timer: TimerHandle | null = null
  #isClosed = false

  constructor(options: GovernorOptions) {
    this.#options = options
    this.foreground = new ForegroundLatency(options.clock, () => this.#wake())
    this.budget = new Budget(options, {
      onTake: () => this.#wake(),
      requestsPerSecond: () => this.foreground.requestsPerSecond
    })
    this.#control = new RateControl(options)
    this.#load = this.#sample()
  }

  get pace(): Pace {
    return this.#control.pace
  }

  get bytesPerSecondMax(): number {
    return this.#options.bytesPerSecondMax
  }

  /** The latest sample. An idle governor takes one on demand. */
  get load(): GovernorSample {
    const ageMs = Math.abs(this.#options.clock.now() - this.#load.nowMs)
    if (this.#timer === null && ageMs > stepMs) this.#load = this.#sample()
    return this.#load
  }

  /** Follows a change of the limits in its options at once, even if it is idle. */
  applyLimits(): void {
    if (this.#isClosed) return
    this.#options.timers.clear(this.#timer)
    this.#step()
  }

  /** Ends a pause, because a peer that has returned has probably missed writes. Its recovery could otherwise not begin. */
  cameUp(): void {
    if (this.pace.state === 'running') return
    this.budget.recovery.handled(0)
    this.applyLimits()
  }

  close(): void {
    this.#isClosed = true
    this.#options.timers.clear(this.#timer)
    this.budget.close()
  }

  #wake(): void {
    if (this.#isClosed || this.#timer !== null) return
    // A sample covers the time since the previous one. This discards the idle period.
    this.#options.sample()
    this.#schedule()
  }

  #schedule(): void {
    if (this.#isClosed) return
    this.#timer ??= this.#options.timers.set(() => this.#step(), stepMs)
  }

  #step(): void {
    const { log } = this.#options
    const before = this.pace
    this.#timer = null
    this.#load = this.#sample()
    const pace = this.#control.step(this.#load)
    const { fraction } = this.#control
    const farFraction = Math.max(fraction, this.#load.isUrgent ? urgentBytesFractionMin : 0)
    this.budget.setRate(pace.bytesPerSecond, fraction, farFraction)
    if (pace.state !== before.state) {
      const { state, bytesPerSecond, reason } = pace
      log.info({ state, bytesPerSecond, reason: reason ?? '' }, `repair is ${state}`)
    }
    const { foregroundP99Ms, isBusy } = this.#load
    if (!this.#control.isIdle || foregroundP99Ms !== null || isBusy) this.#schedule()
  }

  #sample(): GovernorSample {
    const { clock, sample } = this.#options
    const load = sample()
    const isUrgent = load.isUrgent || this.budget.isRecovering
    return {
      ...load,
      isUrgent,
      isBusy: this.budget.isBusy,
      nowMs: clock.now(),
      foregroundP99Ms: this.foreground.percentileMs(0.99)
    }
  }
}
