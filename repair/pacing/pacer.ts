import type { Clock, Timers } from '../../core/ports.ts'

export interface PacerOptions {
  readonly clock: Clock
  readonly timers: Timers
  /** Whether the node has enough client requests for background work to sleep. */
  readonly isBusy: () => boolean
  /** The least time that the work runs before it yields to the event loop, while clients are active. */
  readonly tickMsMin: number
  /** Returns the end of the sleep after a step that ran from `sinceMs` to `nowMs`. `untilMs` is its end without that step. */
  readonly sleepAfter: (sinceMs: number, nowMs: number, untilMs: number) => number
}

/** The length of a step without clients. It is longer, so that the disk gets fewer and larger batches. */
const tickMsIdle = 8
/** The most work at a stretch. */
const tickMsMax = 25
/** A tick wakes one caller of `sleep` for each of these many milliseconds that it grants. */
const turnMs = 2
/** On a saturated node, the clients get at most this many times as much time as a step. */
export const sleepPerWorkMax = 9
/** The longest sleep. The cap keeps one slow disk read from starving a session. */
const sleepMsMax = 100
/** A replica stores about this many small rows in a millisecond. */
const rowsPerMs = 16

/** Gives one class of background work its turns on the event loop: a short step in a tick, and then the sleep that is due. */
export class Pacer {
  /** The monotonic time at which the latest step was charged. */
  workedMs = -Infinity
  readonly #options: PacerOptions
  #sleepUntilMs = 0
  /** The callers of `sleep`, in their order. */
  readonly #sleepers: (() => void)[] = []
  /** How much later than planned the last sleep ended. */
  #lateMs = 0
  /** The rows that wait for the same turn. Null unless a further row can join them. */
  #group: { rows: number; readonly turn: Promise<void> } | null = null

  constructor(options: PacerOptions) {
    this.#options = options
  }

  /**
   * The milliseconds of work after which it yields to the event loop. They grow with the delay of the event loop, so
   * that the work keeps its share of the time. Batch requests can block the loop for 100 ms at a time. If repair got only
   * 2 ms after each of them, no session would end.
   */
  get tickMs(): number {
    const { isBusy, tickMsMin } = this.#options
    if (!isBusy()) return tickMsIdle
    return Math.min(Math.max(tickMsMin, this.#lateMs / sleepPerWorkMax), tickMsMax)
  }

  /** The number of rows that fit into `tickMs`. They should be read together, because even one read waits for a tick. */
  get rowsAtOnce(): number {
    return Math.ceil(this.tickMs * rowsPerMs)
  }

  /** Charges a step that began at the monotonic time `sinceMs`. Any idle time afterwards counts as sleep. */
  worked(sinceMs: number): void {
    const { clock, isBusy, sleepAfter } = this.#options
    const nowMs = clock.monotonic()
    this.workedMs = nowMs
    if (nowMs <= sinceMs || !isBusy()) return
    const untilMs = sleepAfter(sinceMs, nowMs, this.#sleepUntilMs)
    this.#sleepUntilMs = Math.min(untilMs, nowMs + sleepMsMax)
  }

  /** Charges a step by its rows, for work that spends most of its time waiting. */
  handled(rows: number): void {
    this.worked(this.#options.clock.monotonic() - rows / rowsPerMs)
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

  /** Resolves when a row that has arrived may be stored. Up to `rowsAtOnce` rows share a turn, and are charged as one step. */
  turnForRow(): Promise<void> {
    if (this.#group === null || this.#group.rows >= this.rowsAtOnce) {
      const turn = this.sleep().then(() => {
        if (this.#group === group) this.#group = null
        this.handled(group.rows)
      })
      const group = { rows: 0, turn }
      this.#group = group
    }
    this.#group.rows++
    return this.#group.turn
  }

  /** Charges the work and sleeps if it has filled a tick. Returns the next `sinceMs`. */
  async giveWay(sinceMs: number): Promise<number> {
    const { clock } = this.#options
    if (clock.monotonic() < sinceMs + this.tickMs) return sinceMs
    this.worked(sinceMs)
    await this.sleep()
    return clock.monotonic()
  }

  #scheduleWaking(): void {
    const { clock, timers, isBusy } = this.#options
    const nowMs = clock.monotonic()
    const untilMs = Math.max(nowMs, this.#sleepUntilMs)
    const wake = () => {
      // The step of the previous caller may have been charged meanwhile.
      if (this.#sleepUntilMs < clock.monotonic() + 1) {
        this.#lateMs = Math.max(0, clock.monotonic() - Math.max(untilMs, this.#sleepUntilMs))
        const count = isBusy() ? Math.floor(this.tickMs / turnMs) : Infinity
        for (const resolve of this.#sleepers.splice(0, count)) resolve()
      }
      if (this.#sleepers.length > 0) this.#scheduleWaking()
    }
    // A timer cannot wait for less than a millisecond.
    if (untilMs >= nowMs + 1) timers.set(wake, untilMs - nowMs)
    else timers.atEndOfTick(wake)
  }
}
