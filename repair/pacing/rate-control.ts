import { assert } from '../../core/assert.ts'
import { mebi } from '../../core/limits.ts'
import { ascending } from '../../core/order.ts'

/** The load on a node, sampled four times a second. */
export interface GovernorSample {
  /** Wall clock, roughly the same on all nodes. */
  readonly nowMs: number
  /** The p99 latency of client requests over the last second. Null if there were too few requests. */
  readonly foregroundP99Ms: number | null
  readonly eventLoopDelayMs: number
  /** Bytes waiting to be written to the database. */
  readonly pendingBytes: number
  /** Whether the node serves requests, either of its own clients or as a replica. */
  readonly isBusy: boolean
  /**
   * Whether repair must not pause, and may slow the clients down more than usual. That is so while a node lacks a copy or its
   * vote, because one more failure would cost the quorum. It is also so during a membership change, which may be the cure
   * for the load.
   */
  readonly isUrgent: boolean
}

export interface RateLimits {
  readonly bytesPerSecondMax: number
  readonly latencyTargetMs: number
  readonly pendingBytesTarget: number
}

/** How fast repair may run. `reason` tells an operator why the rate is reduced. */
export type Pace =
  | { readonly state: 'running'; readonly bytesPerSecond: number; readonly reason: null }
  | { readonly state: 'slowed'; readonly bytesPerSecond: number; readonly reason: string }
  | { readonly state: 'paused'; readonly bytesPerSecond: 0; readonly reason: string }

/** The resource that is closest to its limit, or furthest beyond it. */
interface Pressure {
  readonly source: 'disk' | 'latency'
  /** The load divided by its limit. The node is overloaded above 1. */
  readonly ratio: number
}

/** Above this ratio, repair may pause without first slowing down to its lowest rate. */
const severePressure = 2
/** The number of overloaded steps before repair pauses. A single slow request must not pause it. */
const stepsBeforePause = 4
/** The number of steps without overload in which the rate would grow from nothing to its limit. */
const stepsToFullRate = 40
/** The share of the full rate that repair keeps under any load, except during its short pauses. */
export const rateFractionMin = 1 / 16
/** The share of the time that urgent repair keeps under any load. */
const urgentFractionMin = 1 / 8
/** The share of the bytes that it keeps. Fewer would not help the clients, because small rows cost time and few bytes. */
export const urgentBytesFractionMin = 1 / 2
/** Urgent repair may take the latency to this multiple of its target. */
const urgentLatencyFactor = 2
/**
 * The full rate from which ordinary repair slows down, if the limit is higher. Few nodes reach a high limit, so halving
 * it would not help the clients.
 */
export const politeBytesPerSecond = 16 * mebi

/**
 * Sets the rate of repair by additive increase and multiplicative decrease (Chiu and Jain 1989).
 * Each overloaded step halves the rate. Repair pauses briefly if the lowest rate does not help, or if the
 * load stays above twice its limit. The class reads no clock: the caller supplies one sample per step.
 */
export class RateControl {
  readonly #limits: RateLimits
  readonly #baseline: LatencyBaseline
  /** The fraction of the full rate; at least `rateFractionMin`, even while paused. */
  #fraction = 1
  #wantsPause = false
  #overloadedSteps = 0
  /** Describes the latest overload. Null before the first one. */
  #cause: string | null = null
  #pace: Pace

  constructor(limits: RateLimits) {
    this.#limits = limits
    this.#baseline = new LatencyBaseline(limits)
    this.#pace = { state: 'running', bytesPerSecond: limits.bytesPerSecondMax, reason: null }
  }

  get pace(): Pace {
    return this.#pace
  }

  /** The fraction of its full rate that background work may use; 0 while paused. */
  get fraction(): number {
    return this.#pace.state === 'paused' ? 0 : this.#fraction
  }

  /** Whether further steps without load would change nothing. */
  get isIdle(): boolean {
    return this.#fraction === 1 && this.#baseline.isTargetMet
  }

  /** Adjusts the rate to one sample, and returns the new pace. */
  step(load: GovernorSample): Pace {
    const { foregroundP99Ms, eventLoopDelayMs, nowMs, isUrgent, isBusy } = load
    // A late event loop matters only if there are requests that wait for it. A node that catches up often has no clients
    // of its own, but the quorums of the other nodes wait for its answers.
    const isAwaited = foregroundP99Ms !== null || (isUrgent && isBusy)
    const latencyMs = isAwaited ? Math.max(foregroundP99Ms ?? 0, eventLoopDelayMs) : 0
    this.#baseline.step({ latencyMs, nowMs, isPaused: this.#wantsPause && !isUrgent })
    const pressure = this.#pressureOf(load, latencyMs)
    if (pressure.ratio > 1) {
      this.#cause = describeOverload(load, this.#limits, pressure.source)
      this.#decrease(pressure.ratio)
    } else this.#increase()
    if (isUrgent) this.#fraction = Math.max(this.#fraction, urgentFractionMin)
    this.#pace = this.#paceFor(load, latencyMs, pressure)
    return this.#pace
  }

  #pressureOf(load: GovernorSample, latencyMs: number): Pressure {
    const disk = load.pendingBytes / this.#limits.pendingBytesTarget
    // Urgent repair never pauses, so it cannot measure a baseline. It has its reserved share instead.
    const limitMs = load.isUrgent ? targetMsOf(load, this.#limits) : this.#baseline.limitMs
    const latency = latencyMs / limitMs
    return disk >= latency ? { source: 'disk', ratio: disk } : { source: 'latency', ratio: latency }
  }

  #decrease(ratio: number): void {
    this.#overloadedSteps++
    const isSevere = this.#fraction === rateFractionMin || ratio > severePressure
    const isLasting = this.#overloadedSteps >= stepsBeforePause
    this.#wantsPause = isLasting && isSevere && this.#baseline.allowsPause
    this.#fraction = this.#wantsPause
      ? rateFractionMin
      : Math.max(rateFractionMin, this.#fraction / 2)
  }

  #increase(): void {
    if (!this.#wantsPause) this.#fraction = Math.min(1, this.#fraction + 1 / stepsToFullRate)
    this.#wantsPause = false
    this.#overloadedSteps = 0
  }

  /** Tells an operator about the latest overload, and what has become of it. */
  #explain(load: GovernorSample, latencyMs: number, { source, ratio }: Pressure): string {
    assert(this.#cause !== null, 'only an overload reduces the rate')
    const latencyTargetMs = targetMsOf(load, this.#limits)
    if (ratio > 1 && load.isUrgent) {
      return `${this.#cause}; not pausing while a node is behind or a membership change runs`
    }
    if (ratio <= 1 && latencyMs <= latencyTargetMs) {
      return `${this.#cause}; that has passed, and repair is speeding up`
    }
    if (source === 'latency' && this.#baseline.limitMs > latencyTargetMs) {
      return `${this.#cause}; requests were slow without repair too`
    }
    return this.#cause
  }

  #paceFor(load: GovernorSample, latencyMs: number, pressure: Pressure): Pace {
    const { isUrgent } = load
    const { bytesPerSecondMax } = this.#limits
    const isPaused = this.#wantsPause && !isUrgent
    if (!isPaused && this.#fraction === 1) {
      return { state: 'running', bytesPerSecond: bytesPerSecondMax, reason: null }
    }
    const reason = this.#explain(load, latencyMs, pressure)
    if (isPaused) return { state: 'paused', bytesPerSecond: 0, reason }
    const full = isUrgent ? bytesPerSecondMax : Math.min(bytesPerSecondMax, politeBytesPerSecond)
    const fraction = Math.max(this.#fraction, isUrgent ? urgentBytesFractionMin : 0)
    return { state: 'slowed', bytesPerSecond: fraction * full, reason }
  }
}

/**
 * The length of a period, each of which has its own baseline. The periods begin at the same time on all nodes. Otherwise each node
 * would count the others' repair as part of its baseline, and they would drive each other up to the full rate.
 */
const periodMs = 60_000
/** Repair pauses for at most this many steps of a period, which is a tenth of it. */
const pausedStepsMax = 24
/** The samples that are ignored at the start of a pause. The p99 covers one second, so they still include repair. */
const staleSteps = 4
/** The latency target counts as met after this many steps in a row within it. */
const stepsToMeetTarget = 20
/** The factor by which repair may slow down requests that miss the target even without it. */
const slowdownMax = 1.5
/** The quantile of the latencies during the pauses that serves as the baseline. */
const baselineQuantile = 0.75

interface LatencySample {
  readonly latencyMs: number
  /** Wall clock. */
  readonly nowMs: number
  /** Whether repair wanted to pause during this step. */
  readonly isPaused: boolean
}

/**
 * Measures latency while repair pauses, and limits those pauses. If the target is missed even without repair, the limit
 * becomes a multiple of that baseline, because yielding further would not help the clients (see docs/internals/repair.md#pacing).
 */
class LatencyBaseline {
  /** The latency above which the node counts as overloaded. */
  limitMs: number
  readonly #limits: RateLimits
  #samples: number[] = []
  #stepsOfPause = 0
  #pausedStepsLeft = pausedStepsMax
  #goodSteps = stepsToMeetTarget
  #period = 0

  constructor(limits: RateLimits) {
    this.#limits = limits
    this.limitMs = this.#targetMs
  }

  get #targetMs(): number {
    return this.#limits.latencyTargetMs
  }

  get isTargetMet(): boolean {
    return this.#goodSteps >= stepsToMeetTarget
  }

  get allowsPause(): boolean {
    return this.#pausedStepsLeft > 0
  }

  step({ latencyMs, nowMs, isPaused }: LatencySample): void {
    this.#goodSteps = latencyMs > this.#targetMs ? 0 : this.#goodSteps + 1
    this.#stepsOfPause = isPaused ? this.#stepsOfPause + 1 : 0
    if (this.#stepsOfPause > staleSteps) this.#samples.push(latencyMs)
    if (isPaused) {
      this.#pausedStepsLeft--
      if (this.#pausedStepsLeft === 0) this.limitMs = this.#measuredLimitMs()
    }
    const period = Math.floor(nowMs / periodMs)
    if (period !== this.#period) this.#pausedStepsLeft = pausedStepsMax
    if (period !== this.#period || this.isTargetMet) {
      this.#samples = []
      this.limitMs = this.#targetMs
    }
    this.#period = period
  }

  /**
   * Derives the limit from the latencies during the pauses. The baseline is their upper quartile, so that the ordinary
   * swings of a saturated node do not count against repair.
   */
  #measuredLimitMs(): number {
    const sorted = this.#samples.toSorted(ascending)
    const baselineMs = sorted[Math.floor(baselineQuantile * sorted.length)]
    if (baselineMs === undefined) return this.#targetMs
    return baselineMs > this.#targetMs ? baselineMs * slowdownMax : this.#targetMs
  }
}

/** Returns the latency that repair must keep the requests under. */
function targetMsOf({ isUrgent }: GovernorSample, { latencyTargetMs }: RateLimits): number {
  return isUrgent ? urgentLatencyFactor * latencyTargetMs : latencyTargetMs
}

function describeOverload(
  load: GovernorSample,
  limits: RateLimits,
  source: Pressure['source']
): string {
  const ms = (value: number) => `${Number(value.toFixed(value < 10 ? 1 : 0))} ms`
  const kib = (bytes: number) => `${Math.round(bytes / 1024)} KiB`
  const { pendingBytesTarget } = limits
  const latencyTargetMs = targetMsOf(load, limits)
  if (source === 'disk') {
    return `${kib(load.pendingBytes)} wait for the disk, which is above ${kib(pendingBytesTarget)}`
  }
  const p99Ms = load.foregroundP99Ms ?? 0
  return p99Ms >= load.eventLoopDelayMs
    ? `foreground p99 ${ms(p99Ms)} is above ${ms(latencyTargetMs)}`
    : `the event loop is ${ms(load.eventLoopDelayMs)} late, which is above ${ms(latencyTargetMs)}`
}
