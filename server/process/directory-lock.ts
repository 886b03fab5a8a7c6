import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { AnnealError } from '../../core/errors.ts'
import { isLocked, openFiles } from '../../storage/leveldb/level.ts'

export interface DirectoryLock {
  /** As in `NodePorts.directoryMark`. */
  readonly mark: string
  release(): Promise<void>
}

const smallest = { cacheBytes: 64 * 1024, writeBufferBytes: 64 * 1024, maxOpenTables: 0 }

/**
 * Keeps other processes away from a data directory, until this one lets go of it or ends, however it does. The marks that a
 * node leaves there tell the next process what became of the last one; they would mislead one that comes too early, and it
 * would take them away. Node.js has no locks of files; LevelDB has, and an empty one costs a few milliseconds.
 *
 * Errors: AnnealError `internal` where another process has it. Where there can be no lock, whoever opens the directory next
 * says what is wrong with it.
 */
export async function lockDirectory(directory: string): Promise<DirectoryLock> {
  const path = join(directory, 'lock')
  try {
    const level = await openFiles(path, smallest)
    return { mark: await markOf(path), release: () => level.close() }
  } catch (thrown) {
    if (!isLocked(thrown)) return { mark: '', release: async () => {} }
    throw new AnnealError(
      'internal',
      `the data directory ${directory} is in use by another process: stop that one, or give this node a directory of its own`,
      {},
      thrown
    )
  }
}

/** A copy of a directory has another inode, or was made at another time. Neither changes when its disk is mounted elsewhere. */
async function markOf(path: string): Promise<string> {
  const { ino, birthtimeNs } = await stat(path, { bigint: true })
  return `${ino}:${birthtimeNs}`
}
