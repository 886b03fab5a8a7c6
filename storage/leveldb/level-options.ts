import { mebi } from '../../core/limits.ts'

/** The sizes that a LevelDB is opened with. */
export interface LevelOptions {
  readonly cacheBytes: number
  readonly writeBufferBytes: number
  readonly tableBytes: number
  readonly maxOpenTables: number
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
/** LevelDB accepts no smaller table. */
const tableBytesMin = mebi
/** For rows of 1 KiB, the index is about this fraction of a table. The filter of a mapped table is not copied. */
const indexFraction = 1 / 300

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
  return {
    cacheBytes: resources.blockCacheBytes,
    writeBufferBytes,
    tableBytes,
    maxOpenTables: Math.min(fitMemory, mappedTables + resources.openFiles)
  }
}
