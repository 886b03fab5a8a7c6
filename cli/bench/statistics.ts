import { createHistogram, type RecordableHistogram } from 'node:perf_hooks'

/** A histogram of latencies in microseconds, accurate to 0.1 %. */
export type Latencies = RecordableHistogram

/** Failed operations, counted by HTTP status or by another cause. */
export type ErrorCounts = Record<string, number>

export function mergeLatencies(parts: readonly Latencies[]): Latencies {
  const merged = createHistogram()
  for (const part of parts) merged.add(part)
  return merged
}

/** Returns the lowest latency that `fraction` of the operations did not exceed; 0 if there were none. */
export function quantileMs(latencies: Latencies, fraction: number): number {
  const { count } = latencies
  if (count === 0) return 0
  // The histogram rounds the rank to the nearest integer, which understates the tail of a small sample.
  return latencies.percentile((100 * Math.ceil(fraction * count)) / count) / 1000
}

export function addErrors(results: readonly { readonly errors: ErrorCounts }[]): ErrorCounts {
  const total: ErrorCounts = {}
  for (const { errors } of results) {
    for (const [name, count] of Object.entries(errors)) total[name] = (total[name] ?? 0) + count
  }
  return total
}

/** Formats errors as "12 x 503, 3 x closed", the most frequent first. */
export function describeErrors(errors: ErrorCounts): string {
  const sorted = Object.entries(errors).sort(([, a], [, b]) => b - a)
  return sorted.map(([name, count]) => `${count} x ${name}`).join(', ') || 'none'
}
