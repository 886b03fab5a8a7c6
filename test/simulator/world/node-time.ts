import { assert } from '../../../core/assert.ts'
import type { Clock, TimerHandle, Timers } from '../../../core/ports.ts'
import { ticksPerMs, type VirtualTime, wallClockStartMs } from './virtual-time.ts'

export interface NodeTimeOptions {
  /** The offset of the wall clock; positive is ahead. */
  readonly offsetMs?: number
  /** The drift of both clocks and the timers, in parts per million. */
  readonly driftPpm?: number
}

/** Virtual time as one node process sees it. No timer fires after `stop`, as in a killed process. */
export class NodeTime {
  readonly #time: VirtualTime
  readonly #rate: number
  readonly startMs: number
  #offsetMs: number
  #leapMs = 0
  #isStopped = false
  #isPaused = false
  /** The timers that came due during a pause, in order. */
  readonly #held = new Map<TimerHandle, () => void>()

  constructor(time: VirtualTime, { offsetMs = 0, driftPpm = 0 }: NodeTimeOptions = {}) {
    assert(driftPpm > -1e6, 'the clock rate must be positive')
    this.#time = time
    this.#rate = 1 + driftPpm / 1e6
    this.startMs = time.nowMs
    this.#offsetMs = offsetMs
  }

  readonly clock: Clock = {
    now: () => wallClockStartMs + Math.floor(this.startMs + this.#monotonicMs() + this.#offsetMs),
    monotonic: () => this.#monotonicMs()
  }

  readonly timers: Timers = {
    set: (callback, delayMs) => this.#set(callback, delayMs),
    clear: (timer) => {
      if (timer === null) return
      this.#time.cancel(timer)
      this.#held.delete(timer)
    },
    atEndOfTick: (callback) => this.#time.atEndOfTick(() => this.#call(callback))
  }

  /** Steps the wall clock forward or back. */
  jump(byMs: number): void {
    this.#offsetMs += byMs
  }

  /** Moves both clocks forward, as a faulty clock source does. The timers keep their pace. */
  leap(byMs: number): void {
    this.#leapMs += byMs
  }

  stop(): void {
    this.#isStopped = true
    this.#held.clear()
  }

  /** Pauses the process. Its clocks keep running. */
  pause(): void {
    this.#isPaused = true
  }

  /** Resumes the process and fires each overdue timer in a separate tick. */
  resume(): void {
    this.#isPaused = false
    for (const timer of this.#held.keys()) this.#time.schedule(() => this.#catchUp(timer), 0)
  }

  #catchUp(timer: TimerHandle): void {
    const callback = this.#held.get(timer)
    if (this.#isPaused || callback === undefined) return
    this.#held.delete(timer)
    this.#call(callback)
  }

  #monotonicMs(): number {
    return (this.#time.nowMs - this.startMs) * this.#rate + this.#leapMs
  }

  #set(callback: () => void, delayMs: number): TimerHandle {
    // One extra tick keeps rounding from firing the timer early by the drifting clock.
    const ownMs = this.#rate === 1 ? delayMs : delayMs / this.#rate + 1 / ticksPerMs
    const timer: TimerHandle = this.#time.schedule(() => {
      if (this.#isPaused) this.#held.set(timer, callback)
      else this.#call(callback)
    }, ownMs)
    return timer
  }

  #call(callback: () => void): void {
    if (!this.#isStopped) callback()
  }
}
