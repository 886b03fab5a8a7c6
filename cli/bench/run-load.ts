import { createHistogram, type Histogram } from 'node:perf_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import { type KeyDistribution, keyDistributions } from './keys.ts'
import {
  type LoadConnection,
  type LoadOperation,
  type LoadTarget,
  loadTimeoutMs,
  withLoadConnections
} from './load-connection.ts'

export interface LoadPlan extends LoadTarget {
  readonly operation: LoadOperation
  /** The fraction of the operations that are gets instead. Default: 0. */
  readonly readShare?: number
  /** The number of keys to choose from. */
  readonly keys: number
  /** Default: `uniform`. */
  readonly distribution?: KeyDistribution
  readonly seconds: number
  /** The operations per second of all connections together. Default: as fast as the nodes respond. */
  readonly rate?: number | undefined
}

/** Failed operations, counted by their cause. */
export type ErrorCounts = Record<string, number>

/** The result of a load. The rate and the latencies cover only the successful operations. */
export interface LoadResult {
  readonly operations: number
  readonly seconds: number
  readonly opsPerSecond: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly p999Ms: number
  readonly maxMs: number
  readonly errors: ErrorCounts
}

/** Runs a load until its time is up or `stop` aborts. Rejects only if a node cannot be reached at the start. */
export function runLoad(plan: LoadPlan, stop?: AbortSignal): Promise<LoadResult> {
  const { rate, readShare = 0, distribution = 'uniform' } = plan
  return withLoadConnections(plan, async (connections) => {
    const latencies = createHistogram()
    const errors: ErrorCounts = {}
    const startMs = performance.now()
    const elapsedMs = () => performance.now() - startMs
    const durationMs = plan.seconds * 1000
    let scheduled = 0

    // At a fixed rate, the latency of a late operation counts from the time at which it was due. Otherwise a pause of
    // the server would hide the operations that it has delayed (coordinated omission).
    const drive = async (connection: LoadConnection): Promise<void> => {
      while (!stop?.aborted) {
        let dueMs = rate === undefined ? elapsedMs() : (scheduled++ * 1000) / rate
        if (dueMs >= durationMs) return
        if (dueMs > elapsedMs()) {
          await sleep(dueMs - elapsedMs())
          dueMs = elapsedMs()
        }
        const operation = Math.random() < readShare ? 'get' : plan.operation
        const key = keyDistributions[distribution](plan.keys)
        const isOverdue = elapsedMs() > durationMs + loadTimeoutMs
        const failure = isOverdue ? 'overdue' : await connection.perform(operation, key)
        if (failure === null)
          latencies.record(Math.max(1, Math.round((elapsedMs() - dueMs) * 1000)))
        else errors[failure] = (errors[failure] ?? 0) + 1
      }
    }

    await Promise.all(connections.map(drive))
    return loadResultOf(latencies, elapsedMs() / 1000, errors)
  })
}

/** Computes a result from the latencies of the successful operations, in microseconds. */
export function loadResultOf(micros: Histogram, seconds: number, errors: ErrorCounts): LoadResult {
  const percentileMs = (percentile: number) => micros.percentile(percentile) / 1000
  return {
    operations: micros.count,
    seconds,
    opsPerSecond: micros.count === 0 ? 0 : micros.count / seconds,
    p50Ms: percentileMs(50),
    p99Ms: percentileMs(99),
    p999Ms: percentileMs(99.9),
    maxMs: percentileMs(100),
    errors
  }
}

/** Formats errors as "12 x 503, 3 x ECONNRESET", the most frequent first. */
export function describeErrors(errors: ErrorCounts): string {
  const sorted = Object.entries(errors).sort(([, a], [, b]) => b - a)
  return sorted.map(([cause, count]) => `${count} x ${cause}`).join(', ') || 'none'
}
