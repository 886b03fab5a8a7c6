import type { Timers } from '../../../core/ports.ts'
import type { FairShare, Hold } from '../../process/fair-share.ts'

interface Waiter {
  readonly hold: Hold
  readonly start: () => void
}

/**
 * Lets a few expensive requests run at a time, and makes the others wait instead of refusing them. A client within its
 * fair share passes the queue. The limit on requests in flight bounds the queue.
 */
export class Turns {
  readonly share: FairShare
  readonly #timers: Timers
  readonly #waiters = new Set<Waiter>()

  constructor(share: FairShare, timers: Timers) {
    this.share = share
    this.#timers = timers
  }

  /** Resolves with true once the hold has a turn, or with false after `waitMs`. */
  take(hold: Hold, waitMs: number): Promise<boolean> {
    if (hold.tryGrow(1)) return Promise.resolve(true)
    return new Promise((resolve) => {
      const end = (hasTurn: boolean) => {
        this.#waiters.delete(waiter)
        this.#timers.clear(timer)
        resolve(hasTurn)
      }
      const waiter = { hold, start: () => end(true) }
      const timer = this.#timers.set(() => end(false), waitMs)
      this.#waiters.add(waiter)
    })
  }

  /** Ends a turn. All waiters are tried, because a later one may be within its fair share. */
  giveBack(hold: Hold): void {
    hold.release()
    for (const waiter of this.#waiters) if (waiter.hold.tryGrow(1)) waiter.start()
  }
}
