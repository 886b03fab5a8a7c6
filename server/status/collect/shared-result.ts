import type { Clock } from '../../../core/ports.ts'

/** Lets callers share the result of one run of `work`, while it runs and for `keepMs` after its start. */
export function sharedResult<T>(clock: Clock, keepMs: () => number, work: () => Promise<T>) {
  let latest: { startedMs: number; isOver: boolean; readonly result: Promise<T> } | null = null
  return (): Promise<T> => {
    const nowMs = clock.monotonic()
    if (latest !== null && (!latest.isOver || nowMs - latest.startedMs < keepMs())) {
      return latest.result
    }
    const run = { startedMs: nowMs, isOver: false, result: work() }
    const end = () => {
      run.isOver = true
    }
    run.result.then(end, end)
    latest = run
    return run.result
  }
}
