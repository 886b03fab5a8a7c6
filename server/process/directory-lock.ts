import { chmod, readdir, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { AnnealError } from '../../core/errors.ts'
import { isLocked, openFiles } from '../../storage/leveldb/level.ts'

const smallest = {
  cacheBytes: 64 * 1024,
  writeBufferBytes: 64 * 1024,
  tableBytes: 0,
  maxOpenTables: 0
}

interface DirectoryLock extends AsyncDisposable {
  /** See `NodePorts.directoryMark`. */
  readonly mark: string
}

/**
 * Locks a data directory until the lock is disposed or the process ends. Without the lock, a second process would mistake
 * the marker files of a running node for those of a crash, and remove them. Node.js has no file locks, so this opens an
 * empty LevelDB.
 *
 * Errors: `internal` if another process holds the lock. Opening the database reports other failures.
 */
export async function lockDirectory(directory: string): Promise<DirectoryLock> {
  const path = join(directory, 'lock')
  await makePrivate(directory)
  try {
    const level = await openLock(path)
    // The inode and the birth time differ in a copy, but not when the disk is mounted elsewhere.
    const { ino, birthtimeNs } = await stat(path, { bigint: true })
    return { mark: `${ino}:${birthtimeNs}`, [Symbol.asyncDispose]: () => level.close() }
  } catch (thrown) {
    if (!isLocked(thrown)) return { mark: '', [Symbol.asyncDispose]: async () => {} }
    throw new AnnealError(
      'internal',
      `the data directory ${directory} is in use by another process: stop that one, or give this node a directory of its own`,
      {},
      thrown
    )
  }
}

/** Opens the empty database, and replaces its files if they are damaged. The file LOCK stays, because another process may hold it. */
async function openLock(path: string) {
  try {
    return await openFiles(path, smallest)
  } catch (thrown) {
    if (isLocked(thrown)) throw thrown
    for (const name of await readdir(path)) if (name !== 'LOCK') await rm(join(path, name))
    return openFiles(path, smallest)
  }
}

/**
 * Closes an existing data directory to other users, such as one that was copied. A directory that is not empty may hold
 * the files of other programs, so then only the node's own folders are closed. A mounted volume may refuse the change.
 */
async function makePrivate(directory: string): Promise<void> {
  const isEmpty = (await readdir(directory).catch(() => null))?.length === 0
  for (const name of isEmpty ? ['.'] : ['db', 'lock']) {
    const path = join(directory, name)
    await stat(path)
      .then(({ mode }) => ((mode & 0o077) === 0 ? undefined : chmod(path, mode & 0o700)))
      .catch(() => {})
  }
}
