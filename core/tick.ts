import type { Clock, TimerHandle, Timers } from './ports.ts'

/** The deadlines that were set in one tick with the same delay, and their one timer. */
interface Group {
  readonly deadlines: Deadline[]
  readonly timer: TimerHandle
  open: number
}

/** A callback that waits for its time, until it has run or is cancelled. */
export class Deadline {
  #callback: (() => void) | null
  readonly #group: Group
  readonly #timers: Timers

  constructor(callback: () => void, group: Group, timers: Timers) {
    this.#callback = callback
    this.#group = group
    this.#timers = timers
    group.open++
    group.deadlines.push(this)
  }

  cancel(): void {
    if (this.#callback === null) return
    this.#callback = null
    if (--this.#group.open === 0) this.#timers.clear(this.#group.timer)
  }

  expire(): void {
    const callback = this.#callback
    this.cancel()
    callback?.()
  }
}

/**
 * Gives the requests of one event-loop tick one reading of the clock, and one timer for each length of deadline
 * (docs/decisions/0078-work-of-a-request.md).
 */
export class Tick {
  readonly #clock: Clock
  readonly #timers: Timers
  #startMs: number | null = null
  /** By delay. It is emptied at the end of each tick. */
  #groups: Map<number, Group> | null = null

  constructor(clock: Clock, timers: Timers) {
    this.#clock = clock
    this.#timers = timers
  }

  /** The monotonic time of the first call in this tick. It is too early after a process pause, so it must not detect one. */
  get startMs(): number {
    if (this.#startMs !== null) return this.#startMs
    this.#timers.atEndOfTick(this.#end)
    this.#startMs = this.#clock.monotonic()
    return this.#startMs
  }

  /** Calls `callback` once `delayMs` have passed since the first deadline of that length in this tick. */
  deadline(callback: () => void, delayMs: number): Deadline {
    if (this.#groups === null) {
      this.#timers.atEndOfTick(this.#end)
      this.#groups = new Map()
    }
    const wholeMs = Math.ceil(delayMs)
    let group = this.#groups.get(wholeMs)
    if (group === undefined || group.open === 0) {
      const deadlines: Deadline[] = []
      const expire = () => {
        for (const deadline of deadlines) deadline.expire()
      }
      group = { deadlines, timer: this.#timers.set(expire, wholeMs), open: 0 }
      this.#groups.set(wholeMs, group)
    }
    return new Deadline(callback, group, this.#timers)
  }

  readonly #end = (): void => {
    this.#startMs = null
    this.#groups = null
  }
}
