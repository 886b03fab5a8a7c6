import type { Timers } from './ports.ts'

export type Sleeper = ReturnType<typeof createSleeper>

/** Creates sleeps that can be cut short. A timer does not keep the process alive, so a stopping node must not await one. */
export function createSleeper(timers: Timers) {
  const sleeping = new Set<() => void>()
  let isClosed = false
  const wake = () => {
    for (const end of sleeping) end()
  }
  return {
    sleep(delayMs: number): Promise<void> {
      if (isClosed) return Promise.resolve()
      return new Promise((resolve) => {
        const end = () => {
          sleeping.delete(end)
          timers.clear(timer)
          resolve()
        }
        const timer = timers.set(end, delayMs)
        sleeping.add(end)
      })
    },
    /** Ends the present sleeps. */
    wake,
    /** Ends the present sleeps, and makes later ones return at once. */
    close(): void {
      isClosed = true
      wake()
    }
  }
}
