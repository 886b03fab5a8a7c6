import { assert } from '../../../core/assert.ts'
import type { Clock, TimerHandle, Timers } from '../../../core/ports.ts'
import { EventQueue, type ScheduledEvent } from './event-queue.ts'

/** The wall clock at the start of virtual time. */
export const wallClockStartMs = Date.UTC(2026, 0, 1)

/** All times are multiples of 1/1024 ms, so that sums are exact and rounding never fires a timer early. */
export const ticksPerMs = 1024

const eventsPerYield = 4096

/**
 * A deterministic discrete-event scheduler. Time advances only on request, events run by time and then by insertion,
 * and all microtasks run between two events.
 */
export class VirtualTime {
  readonly #events = new EventQueue()
  #endOfTick: (() => void)[] = []
  #nowMs = 0
  #isRunning = false
  #eventCount = 0

  /** Virtual milliseconds since the start. */
  get nowMs(): number {
    return this.#nowMs
  }

  /** The number of events that have run. */
  get eventCount(): number {
    return this.#eventCount
  }

  /** The number of scheduled events. */
  get pendingCount(): number {
    return this.#events.size
  }

  /** A clock without skew. */
  readonly clock: Clock = {
    now: () => wallClockStartMs + Math.floor(this.#nowMs),
    monotonic: () => this.#nowMs
  }

  readonly timers: Timers = {
    set: (callback, delayMs) => this.schedule(callback, delayMs),
    clear: (timer) => this.cancel(timer),
    atEndOfTick: (callback) => this.atEndOfTick(callback)
  }

  /** Calls `callback` after `delayMs` of virtual time. A negative or NaN delay counts as zero. */
  schedule(callback: () => void, delayMs: number): ScheduledEvent {
    const ticks = delayMs > 0 ? Math.ceil(delayMs * ticksPerMs) : 0
    return this.#events.add(this.#nowMs + ticks / ticksPerMs, callback)
  }

  cancel(timer: TimerHandle | null): void {
    if (timer !== null && isScheduledEvent(timer)) this.#events.cancel(timer)
  }

  atEndOfTick(callback: () => void): void {
    this.#endOfTick.push(callback)
  }

  /** Runs all events up to `untilMs`, counted from the start of virtual time. */
  async run(untilMs: number): Promise<void> {
    await this.#runUntil(() => false, untilMs)
    this.#nowMs = Math.max(this.#nowMs, Math.floor(untilMs * ticksPerMs) / ticksPerMs)
  }

  advance(durationMs: number): Promise<void> {
    return this.run(this.#nowMs + durationMs)
  }

  /** Advances until the condition holds, for at most `limitMs`. Returns whether it holds. */
  async runUntil(condition: () => boolean, limitMs: number): Promise<boolean> {
    return this.#runUntil(condition, this.#nowMs + limitMs)
  }

  async #runUntil(condition: () => boolean, untilMs: number): Promise<boolean> {
    assert(!this.#isRunning, 'virtual time is already being advanced')
    this.#isRunning = true
    try {
      // Enter a microtask, so that `nextTick` runs after all pending microtasks.
      await null
      for (;;) {
        await settle()
        // A tick ends when no microtasks or end-of-tick callbacks remain.
        while (this.#endOfTick.length > 0) {
          const callbacks = this.#endOfTick
          this.#endOfTick = []
          for (const callback of callbacks) callback()
          await settle()
        }
        if (condition()) return true
        const nextMs = this.#events.nextMs
        if (nextMs > untilMs || nextMs === Number.POSITIVE_INFINITY) return false
        this.#nowMs = nextMs
        if (++this.#eventCount % eventsPerYield === 0) await yieldToEventLoop()
        this.#events.take()?.()
      }
    } finally {
      this.#isRunning = false
    }
  }
}

function isScheduledEvent(timer: TimerHandle): timer is ScheduledEvent {
  return 'atMs' in timer && 'order' in timer && 'callback' in timer
}

/**
 * Drains the microtask queue: a `nextTick` requested in a microtask runs after the last one. This is ten times cheaper
 * than an event-loop iteration, but simulated code must use only promises and virtual timers, never `nextTick` or
 * `setImmediate`.
 */
function settle(): Promise<void> {
  return new Promise((resolve) => process.nextTick(resolve))
}

/** Yields to the real event loop, for signals, thread messages and test timeouts. */
function yieldToEventLoop(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}
