import { AnnealClientError } from './client-error.ts'
import { sleep } from './sleep.ts'

const retryForMs = 30_000
const firstPauseMs = 50
const longestPauseMs = 1000

/** Repeats an action after transient errors, for up to 30 seconds. It does so after `mayBeApplied` too, so the action must be safe to repeat. */
export function retry<T>(action: () => Promise<T>): Promise<T> {
  return repeatUntil(performance.now() + retryForMs, (error) => error.isTransient, action)
}

/** Repeats an action after the errors that `mayRepeat` accepts, with growing pauses. The deadline is by `performance.now`. */
export async function repeatUntil<T>(
  deadlineMs: number,
  mayRepeat: (error: AnnealClientError) => boolean,
  action: () => Promise<T>
): Promise<T> {
  let mayBeApplied = false
  for (let pauseMs = firstPauseMs; ; pauseMs = Math.min(2 * pauseMs, longestPauseMs)) {
    try {
      return await action()
    } catch (error) {
      if (!(error instanceof AnnealClientError)) throw error
      // An earlier attempt may have been applied, even if the last one was refused.
      mayBeApplied ||= error.mayBeApplied
      error.mayBeApplied = mayBeApplied
      if (!mayRepeat(error) || performance.now() >= deadlineMs) throw error
    }
    await sleep(Math.random() * pauseMs)
  }
}
