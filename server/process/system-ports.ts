import { randomBytes, randomFillSync } from 'node:crypto'
import { readFileSync } from 'node:fs'
import type { Boot, Clock, RandomSource, TimerHandle, Timers } from '../../core/ports.ts'

export const systemClock: Clock = {
  now: () => Date.now(),
  monotonic: () => performance.now()
}

/** Returns null on systems other than Linux. */
export function systemBoot(): Boot | null {
  try {
    const id = readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()
    return { id, uptimeMs: Number(process.hrtime.bigint()) / 1e6 - performance.now() }
  } catch {
    return null
  }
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
let pendingImmediates = 0

/**
 * Runs the end-of-tick callbacks after the immediates that are already set. Callbacks that those immediates add then
 * run without another poll for I/O.
 */
export function scheduleEndOfTick(): void {
  pendingImmediates++
  setImmediate(endTick)
}

function endTick(): void {
  pendingImmediates--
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
      endOfTick = [...callbacks.slice(begun), ...endOfTick]
      scheduleEndOfTick()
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
    endOfTick.push(callback)
    if (pendingImmediates === 0) scheduleEndOfTick()
  }
}

const poolBytes = 4096
const pool = Buffer.alloc(poolBytes)
let poolOffset = poolBytes

/** Returns the offset of unused random bytes in the pool. They are valid until the next call. */
function takeFromPool(length: number): number {
  if (poolOffset + length > poolBytes) {
    randomFillSync(pool)
    poolOffset = 0
  }
  poolOffset += length
  return poolOffset - length
}

/** Cryptographic randomness, fetched 4 KiB at a time to save calls. */
export const systemRandom: RandomSource = {
  bytes: (length) => {
    if (length > poolBytes) return randomBytes(length)
    const at = takeFromPool(length)
    return Uint8Array.from(pool.subarray(at, at + length))
  },
  // A double has 53 bits of precision.
  fraction: () => {
    const at = takeFromPool(8)
    return ((pool.readUInt32LE(at) >>> 5) * 2 ** 26 + (pool.readUInt32LE(at + 4) >>> 6)) / 2 ** 53
  }
}
