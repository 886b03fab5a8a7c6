import type { Clock, TimerHandle, Timers } from '../../core/ports.ts'
import { RateMeter } from '../../core/rate-meter.ts'

interface Waiter {
  readonly bytes: number
  readonly isWanted: () => boolean
  readonly resolve: () => void
}

/** The bucket saves up at most this much time's worth of bytes. */
const burstMs = 250

/**
 * A first-come, first-served token bucket that allows debt. A caller may take any number of bytes
 * while the balance is not negative, so a row larger than the burst still passes and the rate holds
 * on average.
 */
export class TokenBucket {
  takenBytes = 0
  readonly #clock: Clock
  readonly #timers: Timers
  readonly #meter = new RateMeter(0, 0)
  #waiters: Waiter[] = []
  #timer: TimerHandle | null = null
  #isClosed = false

  constructor({ clock, timers }: { clock: Clock; timers: Timers }, bytesPerSecond: number) {
    this.#clock = clock
    this.#timers = timers
    this.setRate(bytesPerSecond)
  }

  get bytesPerSecond(): number {
    return this.#meter.perSecond
  }

  get waiting(): number {
    return this.#waiters.length
  }

  /** Changes the rate. It keeps a debt, but no more savings than the new rate allows. A rate of 0 blocks all callers. */
  setRate(bytesPerSecond: number): void {
    this.#meter.balanceAt(this.#clock.monotonic())
    this.#meter.perSecond = bytesPerSecond
    this.#meter.savedMax = (bytesPerSecond * burstMs) / 1000
    this.#serve()
  }

  /**
   * Resolves when the bytes may be sent, or without charge once `isWanted` returns false. The callers
   * that have given up during a pause must not delay the others.
   */
  take(bytes: number, isWanted = () => true): Promise<void> {
    return new Promise((resolve) => {
      this.#waiters.push({ bytes, isWanted, resolve })
      if (this.#timer === null) this.#serve()
    })
  }

  /** Releases all present and future callers. */
  close(): void {
    this.#isClosed = true
    this.#serve()
  }

  #serve(): void {
    this.#timers.clear(this.#timer)
    this.#timer = null
    const nowMs = this.#clock.monotonic()
    const isStopped = this.bytesPerSecond === 0
    for (const waiter of this.#waiters.splice(0)) {
      if (this.#isClosed || !waiter.isWanted()) waiter.resolve()
      else if (isStopped || this.#meter.balanceAt(nowMs) < 0) this.#waiters.push(waiter)
      else {
        this.#meter.take(waiter.bytes, nowMs)
        this.takenBytes += waiter.bytes
        waiter.resolve()
      }
    }
    if (this.waiting === 0 || isStopped) return
    const waitMs = Math.ceil(this.#meter.waitMsFor(0, nowMs))
    this.#timer = this.#timers.set(() => this.#serve(), waitMs)
  }
}
