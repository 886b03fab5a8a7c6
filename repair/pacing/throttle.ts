import type { Clock, TimerHandle, Timers } from '../../core/ports.ts'
import { TokenBucket } from './token-bucket.ts'

export interface ThrottleOptions {
  readonly clock: Clock
  readonly timers: Timers
  readonly bytesPerSecond: number
}

interface Waiter {
  readonly bytes: number
  readonly isWanted: () => boolean
  readonly resolve: () => void
}

const always = (): boolean => true

/** Hands out the bytes of a token bucket in the order in which they are asked for. The thin shell around the bucket. */
export class Throttle {
  readonly #clock: Clock
  readonly #timers: Timers
  readonly #bucket: TokenBucket
  #waiters: Waiter[] = []
  #timer: TimerHandle | null = null
  #passedBytes = 0
  #closed = false

  constructor({ clock, timers, bytesPerSecond }: ThrottleOptions) {
    this.#clock = clock
    this.#timers = timers
    this.#bucket = new TokenBucket(bytesPerSecond, clock.monotonic())
  }

  get bytesPerSecond(): number {
    return this.#bucket.bytesPerSecond
  }

  /** Bytes that were let through since the start. */
  get passedBytes(): number {
    return this.#passedBytes
  }

  get waiting(): number {
    return this.#waiters.length
  }

  /** 0 holds everybody until there is a rate again. */
  setRate(bytesPerSecond: number): void {
    if (bytesPerSecond === this.#bucket.bytesPerSecond) return this.#letGo()
    this.#bucket.setRate(bytesPerSecond, this.#clock.monotonic())
    this.#serve()
  }

  /**
   * Resolves once so many bytes may be sent. Who does not want to any more, as `isWanted` says, is let go and takes nothing: a
   * pause may last for hours, in which many ask and give up.
   */
  pass(bytes: number, isWanted = always): Promise<void> {
    return new Promise((resolve) => {
      this.#waiters.push({ bytes, isWanted, resolve })
      if (this.#timer === null) this.#serve()
    })
  }

  /** Lets everybody through who waits: whoever is stopping finds out by itself that there is nothing to do. */
  close(): void {
    this.#closed = true
    this.#serve()
  }

  #serve(): void {
    if (this.#timer !== null) this.#timers.clear(this.#timer)
    this.#timer = null
    this.#letGo()
    let served = 0
    for (const { bytes, resolve } of this.#waiters) {
      const waitMs = this.#closed ? 0 : this.#bucket.take(bytes, this.#clock.monotonic())
      if (waitMs > 0) {
        if (waitMs < Number.POSITIVE_INFINITY) this.#serveIn(waitMs)
        break
      }
      served++
      this.#passedBytes += bytes
      resolve()
    }
    this.#waiters = this.#waiters.slice(served)
  }

  #letGo(): void {
    const gone = this.#waiters.filter(({ isWanted }) => !isWanted())
    if (gone.length === 0) return
    this.#waiters = this.#waiters.filter(({ isWanted }) => isWanted())
    for (const { resolve } of gone) resolve()
  }

  #serveIn(waitMs: number): void {
    this.#timer = this.#timers.set(() => {
      this.#timer = null
      this.#serve()
    }, Math.ceil(waitMs))
  }
}
