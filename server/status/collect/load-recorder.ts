import { sum, sumOf } from '../../../core/lists.ts'
import type { LoadStep } from '../cluster-view.ts'
import type { ClusterLoad } from '../schemas.ts'

/** What a data request adds to the load: one read or write, or one for each key of a batch. */
export type LoadCounts = Record<'reads' | 'writes' | 'errors', number>

/** The current readings of a node's meters. All except `hints` and `diskUsed` only increase. */
export interface Meters {
  readonly nowMs: number
  readonly cpuMs: number
  readonly rowsRepaired: number
  readonly hints: number
  /** The share of the disk that is in use, or 0 if it is unknown. */
  readonly diskUsed: number
}

type LoadSums = Record<(typeof sumNames)[number], number> & {
  startMs: number
  diskUsed: number
  latencies: number[]
}

const sumNames = ['reads', 'writes', 'errors', 'rowsRepaired', 'hintSeconds', 'cpuSeconds'] as const
export const loadStepSeconds = 10
export const loadKeptSeconds = 6 * 3600
/** The number of latency classes. There are two for each doubling, from 0.125 ms to 23 s. */
const latencyClasses = 36
/** A node is overloaded if it has shed that much in this many ticks. */
const shedMin = { requests: 20, share: 0.01 }
const shedTicks = 4

/** Keeps the load of this node over the last hours, in memory. */
export class LoadRecorder {
  /** The load between the last two ticks. */
  current = { cpu: 0, requestsPerSecond: 0, p99Ms: 0, shedShare: 0 }
  readonly #samples = new Map<number, LoadSums>()
  #open = noSums(0)
  #last: Meters | null = null
  #shed = 0
  /** The data requests of the last ticks, and how many of them the node has shed. */
  #recent: { readonly requests: number; readonly shed: number }[] = []

  /** Records one data request. A request that was never read has no duration. */
  observe({ reads, writes, errors }: LoadCounts, durationMs: number | null): void {
    const open = this.#open
    open.reads += reads
    open.writes += writes
    open.errors += errors
    if (durationMs === null) return
    const wanted = Math.ceil(2 * Math.log2(durationMs * 8))
    const latency = Math.max(0, Math.min(latencyClasses - 1, wanted))
    open.latencies[latency] = (open.latencies[latency] ?? 0) + 1
  }

  countShed(): void {
    this.#shed++
  }

  /** Records the load since the previous tick. */
  tick(meters: Meters): void {
    const [last, open] = [this.#last ?? meters, this.#open]
    const elapsedMs = meters.nowMs - last.nowMs
    this.#last = meters
    if (elapsedMs <= 0) return
    this.#open = noSums(0)
    open.rowsRepaired = Math.max(0, meters.rowsRepaired - last.rowsRepaired)
    open.hintSeconds = (meters.hints * elapsedMs) / 1000
    open.cpuSeconds = (meters.cpuMs - last.cpuMs) / 1000
    open.diskUsed = meters.diskUsed
    const latest = { requests: open.reads + open.writes, shed: this.#shed }
    this.#recent = [...this.#recent, latest].slice(-shedTicks)
    this.#shed = 0
    const shed = sumOf(this.#recent, (tick) => tick.shed)
    const share =
      shed /
      Math.max(
        shed,
        sumOf(this.#recent, (tick) => tick.requests)
      )
    this.current = {
      shedShare: shed >= shedMin.requests && share >= shedMin.share ? share : 0,
      cpu: (meters.cpuMs - last.cpuMs) / elapsedMs,
      requestsPerSecond: ((open.reads + open.writes) * 1000) / elapsedMs,
      p99Ms: percentileMs(open.latencies, 0.99) ?? 0
    }
    addTo(this.#samples, { ...open, startMs: meters.nowMs - elapsedMs / 2 }, loadStepSeconds)
    for (const startMs of this.#samples.keys()) {
      if (this.#samples.size <= loadKeptSeconds / loadStepSeconds) break
      this.#samples.delete(startMs)
    }
  }

  /** Returns the load from a time on, added up in steps. */
  since(fromMs: number, stepSeconds: number): LoadStep[] {
    const steps = new Map<number, LoadSums>()
    for (const sample of this.#samples.values()) {
      if (sample.startMs >= fromMs) addTo(steps, sample, Math.max(loadStepSeconds, stepSeconds))
    }
    return [...steps.values()]
  }
}

/** Adds up the samples of all nodes, for every step from `fromMs` on. The last step is still growing. */
export function sumLoads(
  samples: readonly LoadStep[],
  fromMs: number,
  toMs: number,
  stepSeconds: number
): ClusterLoad['samples'] {
  const steps = new Map<number, LoadSums>()
  for (const sample of samples) addTo(steps, sample, stepSeconds)
  const length = Math.max(0, Math.ceil((toMs - fromMs) / 1000 / stepSeconds))
  return Array.from({ length }, (_, i) => {
    const startMs = fromMs + i * stepSeconds * 1000
    const sums = steps.get(startMs) ?? noSums(startMs)
    const seconds = Math.min(stepSeconds, (toMs - startMs) / 1000)
    const rate = (total: number) => Number((total / seconds).toFixed(2))
    return {
      at: startMs / 1000,
      reads: rate(sums.reads),
      writes: rate(sums.writes),
      errors: rate(sums.errors),
      rowsRepaired: rate(sums.rowsRepaired),
      hints: rate(sums.hintSeconds),
      cpuPercent: rate(100 * sums.cpuSeconds),
      diskPercent: Math.ceil(1000 * sums.diskUsed) / 10 || null,
      p50Ms: percentileMs(sums.latencies, 0.5),
      p99Ms: percentileMs(sums.latencies, 0.99)
    }
  })
}

function noSums(startMs: number): LoadSums {
  const latencies = new Array<number>(latencyClasses).fill(0)
  return {
    startMs,
    reads: 0,
    writes: 0,
    errors: 0,
    rowsRepaired: 0,
    hintSeconds: 0,
    cpuSeconds: 0,
    diskUsed: 0,
    latencies
  }
}

function addTo(steps: Map<number, LoadSums>, sample: LoadStep, stepSeconds: number): void {
  const startMs = sample.startMs - (sample.startMs % (stepSeconds * 1000))
  const sums = steps.getOrInsertComputed(startMs, () => noSums(startMs))
  for (const name of sumNames) sums[name] += sample[name]
  // The processes of a host share its disk, so their readings must not be added.
  sums.diskUsed = Math.max(sums.diskUsed, sample.diskUsed)
  sums.latencies = sums.latencies.map((count, i) => count + (sample.latencies[i] ?? 0))
}

/** Returns null if there were no requests. */
function percentileMs(latencies: readonly number[], fraction: number): number | null {
  let rank = fraction * sum(latencies)
  for (const [i, count] of latencies.entries()) {
    if (count > 0 && rank <= count)
      return Number((2 ** ((i - 1 + rank / count) / 2) / 8).toPrecision(2))
    rank -= count
  }
  return null
}
