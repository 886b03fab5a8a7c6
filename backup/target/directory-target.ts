import { constants } from 'node:fs'
import {
  lstat,
  mkdir,
  open,
  opendir,
  realpath,
  rename,
  rm,
  stat,
  unlink,
  writeFile
} from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import {
  AnnealError,
  checkInput,
  codeOf,
  DecodeError,
  messageOf,
  unlessPresent
} from '../../core/errors.ts'
import { forEachAtOnce } from '../../core/waiting.ts'
import {
  backupFailed,
  checkFileCount,
  type FilePath,
  type FileRange,
  type Folder,
  type FolderListing,
  filesAtOnce,
  type Target
} from './target.ts'

/** The ending of a file that is being written. */
export const partialSuffix = '.partial'

/** A size costs a request to the file system, so the listing of a larger folder has only the sizes that are needed. */
const sizedFilesMax = 2 ** 14
const namesPerRead = 1024
const pieceBytes = 512 * 1024
/** The flags for reading. Without them, opening a named pipe would block a thread that the database needs. */
const readFlags = constants.O_RDONLY | constants.O_NONBLOCK | constants.O_NOFOLLOW
/** An exclusive open neither follows a link nor waits for a pipe. */
const newFile = { flag: 'wx', mode: 0o600 } as const

const advice: Readonly<Record<string, string>> = {
  ENOSPC: 'the target is full; free some space and run the command again',
  EDQUOT: 'the target is full (quota); free some space and run the command again',
  EACCES: 'permission denied; the user that runs the node needs access',
  EROFS:
    'the file system is read-only for the node; choose a directory that its service or container may write to, such as a mounted volume',
  ENOTDIR: 'a part of the path is a file, not a directory'
}

/** A directory on this machine. It follows no link below that directory, and creates only private files. */
export class DirectoryTarget implements Target {
  readonly name: string

  constructor(directory: string) {
    this.name = directory
  }

  list(folder: Folder, needsSize?: (name: string) => boolean): Promise<FolderListing> {
    return this.#attempt('list', folder, async (directory) => {
      const sizes = new Map<string, number | null>()
      const entries = await unlessMissing(opendir(directory, { bufferSize: namesPerRead }))
      for await (const { name } of entries ?? []) {
        checkFileCount(this, folder, sizes.size + 1)
        sizes.set(name, null)
      }
      const sized = sizes.keys().filter((name) => sizes.size <= sizedFilesMax || needsSize?.(name))
      await forEachAtOnce([...sized].values(), filesAtOnce, async (name) => {
        // A lock file may be replaced between `opendir` and `lstat`. The listing must still have it.
        sizes.set(name, (await unlessMissing(lstat(join(directory, name))))?.size ?? 0)
      })
      return sizes
    })
  }

  read(path: FilePath, { start, length }: FileRange): Promise<Buffer | null> {
    return this.#attempt('read', path, async (file) => {
      const stats = await unlessMissing(lstat(file))
      if (stats === null) return null
      checkInput(stats.isFile(), 'it is not a regular file')
      const handle = await unlessMissing(open(file, readFlags))
      if (handle === null) return null
      try {
        const buffer = Buffer.allocUnsafeSlow(Math.max(0, Math.min(length, stats.size - start)))
        let filled = 0
        while (filled < buffer.length) {
          const { bytesRead } = await handle.read(
            buffer,
            filled,
            buffer.length - filled,
            start + filled
          )
          if (bytesRead === 0) break
          filled += bytesRead
        }
        return buffer.subarray(0, filled)
      } finally {
        await handle.close()
      }
    })
  }

  write(path: FilePath, content?: Uint8Array): Promise<void> {
    return this.#attempt('write', path, async (file) => {
      const folder = dirname(file)
      await makeDirectory(folder)
      if (content === undefined) return writeFile(file, '', newFile).catch(unlessPresent)
      const partial = file + partialSuffix
      try {
        await rm(partial, { force: true })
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
      await unlessMissing(unlink(file))
      // Otherwise a power cut could bring back a manifest without its packs.
      if (path.startsWith('manifests/')) await syncDirectory(dirname(file))
    })
  }

  async isInside(directory: string, marker: string): Promise<boolean> {
    const [own, other] = await Promise.all([withoutLinks(this.name), withoutLinks(directory)])
    for (let above = own; ; above = dirname(above)) {
      if (above === other || (await lstat(join(above, marker)).catch(() => null))) return true
      if (above === dirname(above)) return false
    }
  }

  async #attempt<T>(verb: string, path: string, work: (file: string) => Promise<T>): Promise<T> {
    const file = join(this.name, path)
    try {
      const [folder = ''] = path.split('/')
      if ((await unlessMissing(lstat(join(this.name, folder))))?.isSymbolicLink()) {
        throw new Error(`${folder} is a symbolic link; replace it with a directory`)
      }
      return await work(file)
    } catch (thrown) {
      if (thrown instanceof DecodeError || thrown instanceof AnnealError) throw thrown
      throw backupFailed(`cannot ${verb} ${file}: ${advice[codeOf(thrown)] ?? messageOf(thrown)}`)
    }
  }
}

/**
 * Writes a file and syncs it piece by piece. If the database shares the disk, each write of a client would otherwise
 * wait for a whole pack.
 */
async function writeSynced(file: string, content: Uint8Array): Promise<void> {
  const handle = await open(file, newFile.flag, newFile.mode)
  try {
    for (let start = 0; start < content.length; start += pieceBytes) {
      await handle.appendFile(content.subarray(start, start + pieceBytes))
      await handle.datasync()
    }
  } finally {
    await handle.close()
  }
}

/**
 * Creates a directory and its parents. A recursive `mkdir` never returns where the file system refuses with ENOENT, as
 * under /proc.
 */
async function makeDirectory(directory: string): Promise<void> {
  if ((await unlessMissing(stat(directory))) !== null) return
  await makeDirectory(dirname(directory))
  await mkdir(directory, 0o700).catch(unlessPresent)
  await syncDirectory(dirname(directory))
}

/** Resolves the links in an absolute path, as far as it exists and can be read. */
async function withoutLinks(path: string): Promise<string> {
  if (dirname(path) === path) return path
  return realpath(path).catch(async () => join(await withoutLinks(dirname(path)), basename(path)))
}

async function syncDirectory(directory: string): Promise<void> {
  const handle = await open(directory, constants.O_RDONLY | constants.O_DIRECTORY)
  try {
    await handle.sync()
  } catch (thrown) {
    // Some network file systems cannot sync a directory.
    if (codeOf(thrown) !== 'EINVAL' && codeOf(thrown) !== 'ENOTSUP') throw thrown
  } finally {
    await handle.close()
  }
}

/** Resolves with null if the file does not exist. */
function unlessMissing<T>(work: Promise<T>): Promise<T | null> {
  return work.catch((thrown: unknown) => {
    if (codeOf(thrown) === 'ENOENT') return null
    throw thrown
  })
}
