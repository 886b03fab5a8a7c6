import { hash } from 'node:crypto'
import { mebi } from '../../core/limits.ts'
import { sum } from '../../core/lists.ts'

/** The sizes that a LevelDB is opened with. */
export interface LevelOptions {
  readonly cacheBytes: number
  readonly writeBufferBytes: number
  readonly tableBytes: number
  readonly maxOpenTables: number
  /** The descriptors for `HeldFiles`. Default: none. */
  readonly maxHeldFiles?: number
  /** The descriptors for reads of value files. Default: `valueFilesMin`. */
  readonly maxValueFiles?: number
}

/** What the database may use, in bytes and file descriptors. */
export interface LevelResources {
  readonly writeBufferBytes: number
  readonly blockCacheBytes: number
  /** Memory for the index and filter blocks of open tables. */
  readonly tableIndexBytes: number
  /** The disk space that compactions can count on. */
  readonly workingBytes: number
  readonly openFiles: number
}

/** LevelDB stops writes when level 0 has this many tables. Each is one write buffer. */
export const levelZeroTablesMax = 12
/** LevelDB maps this many tables into memory. They need no file descriptor. */
export const mappedTables = 1000
/** LevelDB keeps no more files open, whatever its options say. */
export const openTablesMax = 50_000
/** LevelDB accepts no smaller table. */
const tableBytesMin = mebi
/** For rows of 1 KiB, the index is about this fraction of a table. The filter of a mapped table is not copied. */
const indexFraction = 1 / 300
/** With the default tables, this many hold the newest 256 GiB. */
const heldFilesMax = 4096
/** The value files that are open for reads. With full files, the most hold 512 GiB. */
export const valueFilesMin = 8
const valueFilesMax = 16_384
/** The write buffers of the nodes differ by up to this share. */
const writeBufferSpread = 1 / 4
const goldenRatio = (1 + Math.sqrt(5)) / 2

/**
 * Chooses the largest write buffer and tables that the resources allow. Each byte is rewritten less often with a large
 * write buffer, and large tables can all stay open. A compaction of level 0 needs the space of all its tables again, so
 * a small disk gets a small write buffer.
 */
export function levelOptionsWithin(resources: LevelResources): LevelOptions {
  const fitsDisk = Math.max(Math.floor(resources.workingBytes / levelZeroTablesMax), mebi)
  const writeBufferBytes = Math.min(resources.writeBufferBytes, fitsDisk)
  const tableBytes = Math.max(Math.floor(writeBufferBytes / 4), tableBytesMin)
  const fitMemory = Math.floor(resources.tableIndexBytes / (tableBytes * indexFraction))
  const maxHeldFiles = Math.min(heldFilesMax, Math.floor(resources.openFiles / 2))
  const maxValueFiles = Math.min(valueFilesMax, Math.floor(resources.openFiles / 4))
  return {
    cacheBytes: resources.blockCacheBytes,
    writeBufferBytes,
    tableBytes,
    maxOpenTables: Math.min(
      fitMemory,
      openTablesMax,
      mappedTables + resources.openFiles - maxHeldFiles - maxValueFiles
    ),
    maxHeldFiles,
    maxValueFiles
  }
}

/**
 * Shrinks the write buffer by a share that depends on the node's id. Replicas get the same bytes, so with equal buffers they
 * would all flush and compact at once, and a quorum could not avoid the slow one.
 *
 * Multiples of the golden ratio keep ids far apart that differ by a small number, such as n1, n2 and n3. The hash separates
 * those that have the same characters.
 */
export function staggerFlushes(options: LevelOptions, nodeId: string): LevelOptions {
  const hashed = hash('sha256', nodeId, 'buffer').readUInt16BE() / 2 ** 16
  const place = (sum([...Buffer.from(nodeId)]) * goldenRatio + hashed / 10) % 1
  const writeBufferBytes = Math.floor(options.writeBufferBytes * (1 - writeBufferSpread * place))
  return { ...options, writeBufferBytes }
}
