import { mkdir, open, readdir, rename, rm, stat, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { messageOf } from '../../core/errors.ts'
import { type ByteRange, backupFailed, type FilePath, type Folder, type Target } from './target.ts'

/** The ending of a file that is being written. */
export const partialSuffix = '.partial'

const pieceBytes = 512 * 1024

const advice: Readonly<Record<string, string>> = {
  ENOSPC: 'the target is full; free some space and run the command again',
  EDQUOT: 'the target is full (quota); free some space and run the command again',
  EACCES: 'permission denied; the user that runs the node needs access',
  EROFS: 'the file system is read-only; under systemd, add the directory to ReadWritePaths',
  ENOTDIR: 'a part of the path is a file, not a directory'
}

/** A directory on this machine. */
export class DirectoryTarget implements Target {
  readonly name: string

  constructor(directory: string) {
    this.name = directory
  }

  list(folder: Folder): Promise<ReadonlyMap<string, number>> {
    return this.#attempt('list', folder, async (directory) => {
      const sizes = new Map<string, number>()
      for (const name of (await unlessMissing(readdir(directory))) ?? []) {
        // A lock may be renewed between the two calls. It must still show.
        sizes.set(name, (await unlessMissing(stat(join(directory, name))))?.size ?? 0)
      }
      return sizes
    })
  }

  read(path: FilePath, range?: ByteRange): Promise<Buffer | null> {
    return this.#attempt('read', path, async (file) => {
      const handle = await unlessMissing(open(file))
      if (handle === null) return null
      try {
        if (range === undefined) return await handle.readFile()
        const buffer = Buffer.alloc(range.length)
        const { bytesRead } = await handle.read(buffer, 0, range.length, range.start)
        return buffer.subarray(0, bytesRead)
      } finally {
        await handle.close()
      }
    })
  }

  write(path: FilePath, content?: Uint8Array): Promise<void> {
    return this.#attempt('write', path, async (file) => {
      const folder = dirname(file)
      await makeDirectory(folder)
      if (content === undefined) return writeFile(file, '')
      const partial = file + partialSuffix
      try {
        await writeSynced(partial, content)
        await rename(partial, file)
      } catch (thrown) {
        await rm(partial, { force: true })
        throw thrown
      }
      await syncDirectory(folder)
    })
  }

  remove(path: FilePath): Promise<void> {
    return this.#attempt('delete', path, async (file) => {
      await rm(file, { force: true })
      // Otherwise a power cut could bring back a manifest without its packs.
      if (path.startsWith('manifests/')) await syncDirectory(dirname(file))
    })
  }

  async #attempt<T>(verb: string, path: string, work: (file: string) => Promise<T>): Promise<T> {
    const file = join(this.name, path)
    try {
      return await work(file)
    } catch (thrown) {
      throw backupFailed(`cannot ${verb} ${file}: ${advice[codeOf(thrown)] ?? messageOf(thrown)}`)
    }
  }
}

/** Syncs piece by piece. If the database shares the disk, each write of a client would wait for a whole pack. */
async function writeSynced(file: string, content: Uint8Array): Promise<void> {
  const handle = await open(file, 'w', 0o600)
  try {
    for (let start = 0; start < content.length; start += pieceBytes) {
      await handle.appendFile(content.subarray(start, start + pieceBytes))
      await handle.datasync()
    }
  } finally {
    await handle.close()
  }
}

/** A recursive `mkdir` never returns where the file system refuses with ENOENT, as under /proc. */
async function makeDirectory(directory: string): Promise<void> {
  if ((await unlessMissing(stat(directory))) !== null) return
  await makeDirectory(dirname(directory))
  await mkdir(directory).catch((thrown: unknown) => {
    if (codeOf(thrown) !== 'EEXIST') throw thrown
  })
  await syncDirectory(dirname(directory))
}

async function syncDirectory(directory: string): Promise<void> {
  const handle = await open(directory)
  try {
    await handle.sync()
  } catch (thrown) {
    // Some network file systems cannot sync a directory.
    if (codeOf(thrown) !== 'EINVAL' && codeOf(thrown) !== 'ENOTSUP') throw thrown
  } finally {
    await handle.close()
  }
}

function unlessMissing<T>(work: Promise<T>): Promise<T | null> {
  return work.catch((thrown: unknown) => {
    if (codeOf(thrown) === 'ENOENT') return null
    throw thrown
  })
}

function codeOf(thrown: unknown): string {
  return thrown instanceof Error && 'code' in thrown ? String(thrown.code) : ''
}
