import { AnnealClientError } from './client-error.ts'
import { sleep } from './sleep.ts'

/** How long an update, an atomic write and a transaction retry lost races. */
export const retryForMsDefault = 120_000
/** How long they retry other errors that had no effect. This is long enough for a failover, but does not block the caller for a whole outage. */
export const outageMsMax = 10_000
/** How long a call that is safe to repeat is retried. This is long enough for the restart of a node. */
export const retryForMs = 30_000
const firstPauseMs = 50
const longestPauseMs = 1000

/** Repeats an action after transient errors, for up to 30 seconds. It does so after `mayBeApplied` too, so the action must be safe to repeat. */
export function retry<T>(action: () => Promise<T>): Promise<T> {
  return repeatUntil(performance.now() + retryForMs, (error) => error.isTransient, action)
}

/** Returns the error of an update or a transaction that has lost every race for a key until its time was over. */
export function keptLosing(refusal: AnnealClientError, key: unknown): AnnealClientError {
  const detail = `other clients kept changing the key ${JSON.stringify(key)}, so nothing was written: call again, or pass a longer retryForMs`
  const problem = { code: 'conflict', title: 'Conflict', detail, status: 409, key } as const
  return new AnnealClientError(refusal.node, problem, true, refusal)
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
