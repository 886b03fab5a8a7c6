import { totalmem } from 'node:os'
import { gibi, mebi } from '../../core/limits.ts'
import type { Config } from './schema.ts'

/** The program, its threads, the least young heap, the Merkle trees, and memory that malloc has not returned. */
const fixedBytes = 160 * mebi
const youngHeapBytesMin = 48 * mebi
/** From this budget on, the young heap is twice as large, so that fewer requests are in flight during a collection. */
const largeBudgetBytes = 2 * gibi
/** V8 ends a thread that reaches the limit, so a small budget does not lower it further. */
const oldHeapBytesMin = 192 * mebi
/** A start after a crash replays a write buffer and the overlap. */
const writeBufferBytesMax = 256 * mebi

/** Divides `storage.memory` among its consumers, in bytes. Memory is used only when the load needs it. docs/internals/storage.md explains the shares. */
export function memoryBudget(storage: Config['storage']) {
  const totalBytes = storage.memory ?? defaultMemory(totalmem(), process.constrainedMemory())
  const extraYoungBytes = totalBytes >= largeBudgetBytes ? youngHeapBytesMin : 0
  const divisible = Math.max(totalBytes - fixedBytes - extraYoungBytes, totalBytes / 4)
  const share = (percent: number, bytesMax: number) =>
    Math.min(Math.floor((divisible * percent) / 100), bytesMax)
  const rowCacheBytes = storage.rowCacheBytes ?? share(9, 2 * gibi)
  return {
    totalBytes,
    /** V8's limit for short-lived objects. */
    youngHeapBytes: youngHeapBytesMin + extraYoungBytes,
    /** V8's limit for all other objects. Buffers are outside the heap. */
    oldHeapBytes: Math.max(share(24, 4 * gibi), oldHeapBytesMin),
    /** The bodies and responses of all requests in flight. */
    requestBytes: share(15, gibi),
    /** Writes that wait for the database. */
    stagedBytes: share(4, 32 * mebi),
    /** The size at which LevelDB flushes its memtable. */
    writeBufferBytes: storage.writeBufferBytes ?? share(26, writeBufferBytesMax),
    /** The writes that the next memtable may take while the full one is being flushed. */
    flushOverlapBytes: share(4, writeBufferBytesMax),
    rowCacheBytes,
    /** The Bloom filters that let the write of a new key skip its lookup. */
    keyFilterBytes: share(4, totalBytes),
    /** LevelDB's cache of blocks that it had to copy or decompress. */
    blockCacheBytes: Math.min(Math.floor(rowCacheBytes / 3), gibi),
    /** The index and filter blocks of open tables. */
    tableIndexBytes: share(11, totalBytes)
  } as const
}

/**
 * The default of `storage.memory`: half of a container's limit, or an eighth of a machine, which other programs may
 * share. The page cache needs the rest, because it holds the tables. `limitBytes` is 0 if there is no limit.
 */
export function defaultMemory(machineBytes: number, limitBytes: number): number {
  if (limitBytes > 0 && limitBytes < machineBytes) return Math.floor(limitBytes / 2)
  return Math.floor(Math.max(machineBytes / 8, Math.min(machineBytes / 2, 512 * mebi)))
}
