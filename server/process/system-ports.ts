import { randomBytes, randomFillSync } from 'node:crypto'
import type { Clock, RandomSource, TimerHandle, Timers } from '../../core/ports.ts'

export const systemClock: Clock = {
  now: () => Date.now(),
  monotonic: () => performance.now()
}

// Node.js fires a timer with a longer delay immediately.
const timeoutMsMax = 2 ** 31 - 1

class SystemTimer {
  readonly #callback: () => void
  #timeout: NodeJS.Timeout

  constructor(callback: () => void, delayMs: number) {
    this.#callback = callback
    this.#timeout = this.#wait(delayMs)
  }

  cancel(): void {
    clearTimeout(this.#timeout)
  }

  #wait(delayMs: number): NodeJS.Timeout {
    if (delayMs <= timeoutMsMax) return setTimeout(this.#callback, delayMs).unref()
    const waitLonger = (): void => {
      this.#timeout = this.#wait(delayMs - timeoutMsMax)
    }
    return setTimeout(waitLonger, timeoutMsMax).unref()
  }
}

// Invariant: an immediate is pending while this queue is not empty.
let endOfTick: (() => void)[] = []

/** Runs the end-of-tick callbacks now, without another poll for I/O. */
export function endTick(): void {
  const callbacks = endOfTick
  endOfTick = []
  let begun = 0
  try {
    for (const callback of callbacks) {
      begun++
      callback()
    }
  } finally {
    // If a callback throws, the remaining ones must still run.
    if (begun < callbacks.length) {
      const pending = endOfTick.length > 0
      endOfTick = [...callbacks.slice(begun), ...endOfTick]
      if (!pending) setImmediate(endTick)
    }
  }
}

/** Timers that allow any delay and do not keep the process alive. */
export const systemTimers: Timers = {
  set: (callback, delayMs) => new SystemTimer(callback, delayMs),
  clear: (timer: TimerHandle) => {
    if (timer instanceof SystemTimer) timer.cancel()
  },
  atEndOfTick: (callback) => {
    if (endOfTick.push(callback) === 1) setImmediate(endTick)
  }
}

const poolBytes = 4096
const pool = Buffer.alloc(poolBytes)
let poolOffset = poolBytes

/** Takes unused random bytes from the pool. The view is valid until the next call. */
function takeFromPool(length: number): Buffer {
  if (poolOffset + length > poolBytes) {
    randomFillSync(pool)
    poolOffset = 0
  }
  poolOffset += length
  return pool.subarray(poolOffset - length, poolOffset)
}

/** Cryptographic randomness, fetched 4 KiB at a time to save calls. */
export const systemRandom: RandomSource = {
  bytes: (length) =>
    length > poolBytes ? randomBytes(length) : Uint8Array.from(takeFromPool(length)),
  // A double has 53 bits of precision.
  fraction: () => {
    const bytes = takeFromPool(8)
    return ((bytes.readUInt32LE(0) >>> 5) * 2 ** 26 + (bytes.readUInt32LE(4) >>> 6)) / 2 ** 53
  }
}
