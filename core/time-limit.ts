import type { Timers } from './ports.ts'

/** A callback that waits for its time, until it has run or is cancelled. */
export interface Deadline {
  cancel(): void
}

export interface Deadlines {
  deadline(callback: () => void, delayMs: number): Deadline
}

/** Delays are rounded up to whole milliseconds, because Node keeps one list of timers for each delay. */
export function deadlinesOf(timers: Timers): Deadlines {
  return {
    deadline(callback, delayMs) {
      const timer = timers.set(callback, Math.ceil(delayMs))
      return { cancel: () => timers.clear(timer) }
    }
  }
}

/** The result of a wait that has reached its time limit. */
export const tooLate = Symbol('too late')

/** Waits for `work`, but for at most `limitMs`, which may be infinite. The work goes on after the limit. */
export async function withTimeLimit<T>(
  deadlines: Deadlines,
  limitMs: number,
  work: Promise<T>
): Promise<T | typeof tooLate> {
  if (limitMs === Infinity) return work
  const limit = Promise.withResolvers<typeof tooLate>()
  const timer = deadlines.deadline(() => limit.resolve(tooLate), Math.max(0, limitMs))
  try {
    return await Promise.race([work, limit.promise])
  } finally {
    timer.cancel()
  }
}
