import { createHistogram } from 'node:perf_hooks'
import { type ErrorCounts, loadResultOf } from '../../../cli/bench/run-load.ts'
import { messageOf } from '../../../core/errors.ts'
import { measureRun, type RunReport } from '../measure-run.ts'
import { recordTimes } from '../record-times.ts'

interface Loop {
  readonly inFlight: number
  readonly keysPerBatch: number
  readonly durationMs?: number
}

/** Runs `inFlight` lanes in this process, each with one operation at a time. An operation that succeeds counts as `keysPerBatch` keys, and one that rejects as none. */
export function measureClosedLoop(
  { inFlight, keysPerBatch, durationMs = 0 }: Loop,
  pids: readonly number[],
  signal: AbortSignal,
  operate: (lane: number) => Promise<unknown>
): Promise<RunReport> {
  const latencies = createHistogram()
  const errors: ErrorCounts = {}
  const drive = async (lane: number, endMs: number): Promise<void> => {
    for (let sentMs = performance.now(); sentMs < endMs; sentMs = performance.now()) {
      signal.throwIfAborted()
      try {
        await operate(lane)
        const micros = Math.round((performance.now() - sentMs) * 1000)
        recordTimes(latencies, micros, keysPerBatch)
      } catch (error) {
        errors[messageOf(error)] = (errors[messageOf(error)] ?? 0) + 1
      }
    }
  }
  return measureRun(pids, async () => {
    const startMs = performance.now()
    const endMs = startMs + durationMs
    await Promise.all(Array.from({ length: inFlight }, (_, lane) => drive(lane, endMs)))
    return loadResultOf(latencies, (performance.now() - startMs) / 1000, errors)
  })
}

/** Fails an operation whose answer is not the expected one. */
export function expectAnswer(isRight: boolean): void {
  if (!isRight) throw new Error('wrong_answer')
}
