import type { Timers } from './ports.ts'

/** Resolves after at least `delayMs`. */
export function pause(timers: Timers, delayMs: number): Promise<void> {
  return new Promise((resume) => timers.set(resume, delayMs))
}
