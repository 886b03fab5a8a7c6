import type { Clock, TimerHandle, Timers } from '../../core/ports.ts'

/** Those that are closer together may be met together, late by so much. */
const apartMs = 25

/** A moment, and what happens then unless it is taken back. In a ring with all others; alone once it is over. */
export class Deadline {
  readonly atMs: number
  readonly pass: () => void
  previous: Deadline = this
  next: Deadline = this

  constructor(atMs: number, pass: () => void) {
    this.atMs = atMs
    this.pass = pass
  }
}

/** Deadlines of which hardly one is ever met: one timer serves them all, where one for each takes longer than to end it in time. */
export class Deadlines {
  readonly #clock: Clock
  readonly #timers: Timers
  /** Where the ring begins and ends. */
  readonly #ring = new Deadline(Number.POSITIVE_INFINITY, () => {})
  #timer: TimerHandle | null = null
  /** When the timer looks, which is no later than the first deadline. */
  #lookAtMs = Number.POSITIVE_INFINITY

  constructor(clock: Clock, timers: Timers) {
    this.#clock = clock
    this.#timers = timers
  }

  /** `atMs`: on the monotonic clock. */
  set(atMs: number, pass: () => void): Deadline {
    const deadline = new Deadline(atMs, pass)
    const last = this.#ring.previous
    last.next = deadline
    deadline.previous = last
    deadline.next = this.#ring
    this.#ring.previous = deadline
    if (atMs < this.#lookAtMs) this.#lookAt(atMs)
    return deadline
  }

  /** Takes one back; nothing happens where it is over. */
  clear(deadline: Deadline): void {
    const { previous, next } = deadline
    previous.next = next
    next.previous = previous
    // An old one that still pointed to younger ones would keep them from being collected.
    deadline.previous = deadline
    deadline.next = deadline
  }

  #lookAt(atMs: number): void {
    if (this.#timer !== null) this.#timers.clear(this.#timer)
    this.#lookAtMs = atMs
    this.#timer = this.#timers.set(() => this.#look(), atMs - this.#clock.monotonic())
  }

  #look(): void {
    this.#timer = null
    this.#lookAtMs = Number.POSITIVE_INFINITY
    const nowMs = this.#clock.monotonic()
    const met: Deadline[] = []
    let firstMs = Number.POSITIVE_INFINITY
    for (let { next } = this.#ring; next !== this.#ring; next = next.next) {
      if (next.atMs <= nowMs) met.push(next)
      else firstMs = Math.min(firstMs, next.atMs)
    }
    if (firstMs < Number.POSITIVE_INFINITY) this.#lookAt(Math.max(firstMs, nowMs + apartMs))
    for (const deadline of met) {
      // One of those before it may have taken it back.
      if (deadline.next === deadline) continue
      this.clear(deadline)
      deadline.pass()
    }
  }
}
