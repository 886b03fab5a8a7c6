import { type Standstill, StandstillJudge } from './standstill.ts'

/** What is seen of the users' requests and of the process, a few times a second. */
export interface GovernorObservation {
  /** By the clock of this machine, which is much the same on all nodes. */
  readonly nowMs: number
  /** Over the last second; null where there were too few requests to tell. */
  readonly foregroundP99Ms: number | null
  /** How late the event loop runs what is due. Only counts while there are users who would feel it. */
  readonly eventLoopDelayMs: number
  /** Bytes that wait to be written to the database. */
  readonly pendingBytes: number
  /**
   * This node, or one that compares itself with it, answers no reads before it is repaired: until then one more failure
   * leaves users without a quorum, which is worse than slow requests.
   */
  readonly isUrgent: boolean
}

export interface GovernorLimits {
  readonly bytesPerSecondMax: number
  readonly latencyTargetMs: number
  /** Above this the disk is behind, whatever the users feel. */
  readonly pendingBytesTarget: number
}

/** How fast repair may go. */
export interface Pace {
  readonly state: 'running' | 'slowed' | 'paused'
  /** 0 while paused. */
  readonly bytesPerSecond: number
  /** Why it is not running at its full rate; empty where it is. */
  readonly reason: string
}

/** From half a second of trouble on it is no coincidence; one slow request may be. */
const observationsBeforePause = 4
const decreaseFactor = 0.5
/** Back from the lowest rate to the highest in this many good observations. */
const increaseSteps = 40
/** The lowest rate, as a part of the highest: enough to notice that things are better. */
const floorFraction = 1 / 64
const wellAboveFactor = 2

/**
 * Additive increase, multiplicative decrease (Chiu and Jain 1989), as TCP yields to other traffic: above the target
 * the rate is halved at every observation; where that does not help, or the target is missed by far, repair pauses;
 * below the target it comes back step by step. Where it is urgent, it goes on at its lowest rate instead of pausing.
 * A pause that does not help either ends: for a while what was seen during it is the measure, in place of the target; so
 * does the lowest rate.
 * Pure: it is stepped at a fixed beat and answers what holds until the next one.
 */
export class Governor {
  readonly #limits: GovernorLimits
  #bytesPerSecond: number
  #paused = false
  #badInARow = 0
  #pressure: Pressure = noPressure
  /** Neither users nor the disk have to wait any more. */
  #isOver = false
  /** It would have paused, had it not been urgent. */
  #isCreeping = false
  readonly #judge = new StandstillJudge()

  constructor(limits: GovernorLimits) {
    this.#limits = limits
    this.#bytesPerSecond = limits.bytesPerSecondMax
  }

  get pace(): Pace {
    const { reason } = this.#pressure
    if (this.#paused) return { state: 'paused', bytesPerSecond: 0, reason }
    const isFull = this.#bytesPerSecond >= this.#limits.bytesPerSecondMax
    return {
      state: isFull ? 'running' : 'slowed',
      bytesPerSecond: this.#bytesPerSecond,
      reason: isFull ? '' : reason + this.#aside
    }
  }

  step(observation: GovernorObservation): Pace {
    const slowness = slownessOf(observation, this.#limits)
    this.#judge.observe(slowness, this.#standstill, observation.nowMs)
    const pressure = pressureOf(observation, this.#limits, this.#judge.slownessMax)
    if (pressure.factor > 1) this.#slowDown(pressure)
    else this.#speedUp()
    this.#isOver = pressure.factor <= 1 && slowness <= 1
    this.#isCreeping = this.#paused && observation.isUrgent
    if (this.#isCreeping) {
      this.#paused = false
      this.#bytesPerSecond = this.#floor
    }
    return this.pace
  }

  get #standstill(): Standstill | null {
    if (this.#paused) return 'paused'
    return this.#isCreeping ? 'creeping' : null
  }

  /** What else there is to say of a rate that is not the highest. */
  get #aside(): string {
    if (this.#isCreeping) {
      return '; it does not pause, since a node answers no reads before it is repaired'
    }
    if (this.#isOver) return '; that is over, and repair gets faster step by step'
    const { helpedNobody } = this.#judge
    return helpedNobody === null || !this.#pressure.isOfUsers ? '' : asides[helpedNobody]
  }

  #slowDown(pressure: Pressure): void {
    this.#pressure = pressure
    this.#badInARow++
    const wasAtFloor = this.#bytesPerSecond <= this.#floor
    this.#bytesPerSecond = Math.max(this.#floor, this.#bytesPerSecond * decreaseFactor)
    const isHopeless = wasAtFloor || pressure.factor > wellAboveFactor
    if (isHopeless && this.#badInARow >= observationsBeforePause) this.#paused = true
  }

  #speedUp(): void {
    this.#badInARow = 0
    const { bytesPerSecondMax } = this.#limits
    if (this.#paused) {
      this.#paused = false
      this.#bytesPerSecond = this.#floor
      return
    }
    const step = bytesPerSecondMax / increaseSteps
    this.#bytesPerSecond = Math.min(bytesPerSecondMax, this.#bytesPerSecond + step)
  }

  get #floor(): number {
    return this.#limits.bytesPerSecondMax * floorFraction
  }
}

const asides: Readonly<Record<Standstill, string>> = {
  paused: '; users waited while repair stood still, too',
  creeping: '; users waited while repair hardly moved, too'
}

interface Pressure {
  /** Above 1: too much. */
  readonly factor: number
  readonly reason: string
  /** Not of the disk. */
  readonly isOfUsers: boolean
}

const noPressure: Pressure = { factor: 0, reason: '', isOfUsers: false }

/** What users wait for, in parts of the target: above 1 it is missed. With nobody there to be disturbed nothing is slow. */
function slownessOf(
  { foregroundP99Ms, eventLoopDelayMs }: GovernorObservation,
  { latencyTargetMs }: GovernorLimits
): number {
  return foregroundP99Ms === null
    ? 0
    : Math.max(foregroundP99Ms, eventLoopDelayMs) / latencyTargetMs
}

function pressureOf(
  observation: GovernorObservation,
  limits: GovernorLimits,
  slownessMax: number
): Pressure {
  const { foregroundP99Ms, eventLoopDelayMs, pendingBytes } = observation
  const { latencyTargetMs, pendingBytesTarget } = limits
  const pressures: Pressure[] = [
    {
      factor: pendingBytes / pendingBytesTarget,
      reason: `${Math.round(pendingBytes / 1024)} KiB wait for the disk, which is above ${Math.round(pendingBytesTarget / 1024)} KiB`,
      isOfUsers: false
    }
  ]
  // With nobody there to be disturbed a late event loop is no reason to be slow.
  if (foregroundP99Ms !== null) {
    pressures.push(
      {
        factor: foregroundP99Ms / latencyTargetMs / slownessMax,
        reason: `foreground p99 ${showMs(foregroundP99Ms)} is above ${showMs(latencyTargetMs)}`,
        isOfUsers: true
      },
      {
        factor: eventLoopDelayMs / latencyTargetMs / slownessMax,
        reason: `the event loop is ${showMs(eventLoopDelayMs)} late, which is above ${showMs(latencyTargetMs)}`,
        isOfUsers: true
      }
    )
  }
  return pressures.reduce((worst, next) => (next.factor > worst.factor ? next : worst))
}

function showMs(ms: number): string {
  return `${ms < 10 ? Number(ms.toFixed(1)) : Math.round(ms)} ms`
}
