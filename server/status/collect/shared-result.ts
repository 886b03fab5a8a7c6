import type { Clock } from '../../../core/ports.ts'

/** Lets callers share the result of one run of `work`, while it runs and for `keepMs` after its start. */
export function sharedResult<T>(
  clock: Clock,
  keepMs: () => number,
  work: () => Promise<T>
): () => Promise<T> {
  let latest: Promise<T> | null = null
  let startedMs = 0
  let isRunning = false
  return (): Promise<T> => {
    const nowMs = clock.monotonic()
    if (latest !== null && (isRunning || nowMs - startedMs < keepMs())) return latest
    startedMs = nowMs
    isRunning = true
    latest = work().finally(() => {
      isRunning = false
    })
    return latest
  }
}
