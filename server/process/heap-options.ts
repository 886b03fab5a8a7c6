/** The one place that sets options of V8. It sizes the heap of a node's thread from the memory budget. */
import { setFlagsFromString } from 'node:v8'
import type { ResourceLimits } from 'node:worker_threads'
import { mebi } from '../../core/limits.ts'
import { type MemoryBudget, memoryBudget } from '../config/memory-budget.ts'
import { copiesInFlight } from '../config/object-bytes.ts'
import type { Config } from '../config/schema.ts'

type HeapSettings = Pick<Config, 'limits' | 'storage'>

/**
 * After one burst, V8 would create the records of all later requests in the old heap, where the dead ones keep their young objects
 * alive. A sixth of what a put allocates then reaches the old heap, and a young collection takes 17 ms instead of 3.
 */
export const noPretenuring = '--no-allocation-site-pretenuring'

/**
 * Values pass through a node as Buffers, whose bytes lie outside the heap. By default V8 starts a full collection after every
 * 64 MB of them, but a young one only after twice as much. Full collections then take up to half of a node's time.
 */
export function collectorFlagsOf({ lazyHeapBytes }: MemoryBudget): string[] {
  if (lazyHeapBytes === 0) return []
  return [
    // Buffers count towards the limit of the heap instead. Of 25 full collections in 80 MB of puts, this leaves 10.
    '--external-memory-accounted-in-global-limit',
    // That limit starts high enough for young collections to come first. This leaves 1. With 500 MiB instead of 190, puts of 1 MB take a ninth less CPU time.
    `--initial-old-space-size=${Math.floor(lazyHeapBytes / mebi)}`
  ]
}

/**
 * Returns the limit of the old heap. If Buffers count towards it, V8 caps them and the heap together at twice that limit, and runs
 * full collections back to back beyond the cap. So the cap covers the whole budget, and twice what other settings add to it.
 */
function oldHeapLimitOf({ limits, storage }: HeapSettings, budget: MemoryBudget): number {
  if (budget.lazyHeapBytes === 0) return budget.oldHeapBytes
  // A row cache brings a cache of values of at most its size.
  const addedBytes =
    copiesInFlight * (limits.maxInFlightBytes ?? 0) + 2 * (storage.rowCacheBytes ?? 0)
  return Math.max(budget.oldHeapBytes, budget.totalBytes / 2) + addedBytes
}

/**
 * Sets the flags for the threads that start afterwards, and returns the limits for the node's thread. A V8 that does not know a
 * flag reports that on the standard error, and goes on.
 */
export function prepareHeap(settings: HeapSettings): ResourceLimits {
  const budget = memoryBudget(settings.storage)
  for (const flag of [noPretenuring, ...collectorFlagsOf(budget)]) setFlagsFromString(flag)
  return {
    maxYoungGenerationSizeMb: Math.floor(budget.youngHeapBytes / mebi),
    maxOldGenerationSizeMb: Math.floor(oldHeapLimitOf(settings, budget) / mebi)
  }
}
