import type { TimerHandle, Timers } from './ports.ts'

/** The shortest delay that counts as a poll. A timer with a shorter delay belongs to work in progress. */
export const pollMsMin = 500
export const idlePollMs = 10_000

class HeldPoll {
  readonly callback: () => void

  constructor(callback: () => void) {
    this.callback = callback
  }
}

/** Timers for work that polls. While the node is idle, all polls run together, and only every ten seconds. */
export class PollTimers implements Timers {
  readonly atEndOfTick: Timers['atEndOfTick']
  readonly #timers: Timers
  readonly #isIdle: () => boolean
  readonly #held = new Set<HeldPoll>()
  #timer: TimerHandle | null = null

  constructor(timers: Timers, isIdle: () => boolean) {
    this.#timers = timers
    this.#isIdle = isIdle
    this.atEndOfTick = (callback) => timers.atEndOfTick(callback)
  }

  set(callback: () => void, delayMs: number): TimerHandle {
    const isHeld = delayMs >= pollMsMin && delayMs < idlePollMs && this.#isIdle()
    if (!isHeld) return this.#timers.set(callback, delayMs)
    const poll = new HeldPoll(callback)
    this.#held.add(poll)
    this.#timer ??= this.#timers.set(() => this.release(), idlePollMs)
    return poll
  }

  clear(timer: TimerHandle | null): void {
    if (!(timer instanceof HeldPoll)) this.#timers.clear(timer)
    else if (this.#held.delete(timer) && this.#held.size === 0) this.release()
  }

  /** Runs the waiting polls now. */
  release(): void {
    this.#timers.clear(this.#timer)
    this.#timer = null
    for (const poll of [...this.#held]) if (this.#held.delete(poll)) poll.callback()
  }
}
