import { type FileHandle, mkdir, open, readdir, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { constants, zstdCompress, zstdDecompress, zstdDecompressSync } from 'node:zlib'
import { LRUCache } from 'lru-cache'
import { noBytes, totalLength } from '../../../core/bytes.ts'
import { codeOf, unlessPresent } from '../../../core/errors.ts'
import { kibi, mebi } from '../../../core/limits.ts'
import { type Files, type NewFile, valueFileName } from '../../values/files.ts'
import { type LevelOptions, valueFilesMin } from '../level-options.ts'
import { syncDirectory } from './sync-directory.ts'

/** The files lie in this folder of the database, so that they go wherever it goes. */
export const valuesFolder = 'values'

const fileBytesMax = 32 * mebi
/** A file is opened anew after this time, because an open one stays readable after someone has deleted it. */
const handleMsMax = 10_000
/** A value of this size expands in a tenth of a millisecond. A job of the thread pool would cost the event loop more. */
const expandedInPlaceMax = 128 * kibi

const compress = promisify(zstdCompress)
const decompress = promisify(zstdDecompress)

/** Lists the numbers of a database's value files, in ascending order. */
export async function valueFileNumbers(database: string): Promise<number[]> {
  const names = (await readdir(join(database, valuesFolder)).catch(unlessMissing)) ?? []
  const own = names.filter((name) => valueFileName(Number.parseInt(name, 10)) === name)
  return own.map((name) => Number.parseInt(name, 10)).sort((a, b) => a - b)
}

function valueFilePath(database: string, number: number): string {
  return join(database, valuesFolder, valueFileName(number))
}

/** Makes the names of a database's files durable, including those of its value files. */
export async function syncDatabaseNames(database: string): Promise<void> {
  await syncDirectory(join(database, valuesFolder))
  await syncDirectory(database)
}

/** The value files of a database on a real disk. The folder exists only from the first file on. */
export class DiskFiles implements Files {
  readonly fileBytes: number
  readonly #database: string
  /** The files that are open for reading. Node.js lets a close wait for the reads that have begun. */
  readonly #handles: LRUCache<number, Promise<FileHandle>>
  readonly #closing = new Set<Promise<unknown>>()

  constructor(database: string, { writeBufferBytes, maxValueFiles = 0 }: LevelOptions) {
    this.#database = database
    // A small disk has a small write buffer. Its reserve holds twelve of those, and so the rewrite of a file (rule 10).
    this.fileBytes = Math.min(fileBytesMax, writeBufferBytes)
    const max = Math.max(valueFilesMin, maxValueFiles)
    this.#handles = new LRUCache({
      max,
      ttl: handleMsMax,
      dispose: (handle) => this.#close(handle)
    })
  }

  async list(): Promise<Map<number, number>> {
    const sizes = new Map<number, number>()
    for (const number of await valueFileNumbers(this.#database))
      sizes.set(number, (await stat(valueFilePath(this.#database, number))).size)
    return sizes
  }

  async create(number: number): Promise<NewFile> {
    // A recursive call would bring back a part of a data directory that was removed, and no node could start on that.
    await mkdir(join(this.#database, valuesFolder)).catch(unlessPresent)
    const path = valueFilePath(this.#database, number)
    const handle = await open(path, 'wx')
    let synced = Promise.resolve()
    return {
      async append(parts) {
        const { bytesWritten } = await handle.writev(parts)
        // Node.js hides the error that has ended a write early.
        if (bytesWritten < totalLength(parts))
          throw new Error(`ENOSPC: only a part was written to ${path}`)
      },
      sync() {
        // The kernel reports an error to only one of two syncs that overlap.
        synced = synced.then(() => handle.datasync())
        return synced
      },
      close: () => handle.close()
    }
  }

  syncNames(): Promise<void> {
    return syncDatabaseNames(this.#database)
  }

  async read(number: number, offset: number, into: Buffer): Promise<Buffer> {
    let opening = this.#handles.get(number)
    if (opening === undefined) {
      opening = open(valueFilePath(this.#database, number))
      this.#handles.set(number, opening)
    }
    try {
      const { bytesRead } = await (await opening).read(into, 0, into.length, offset)
      return bytesRead === into.length ? into : into.subarray(0, bytesRead)
    } catch (thrown) {
      this.#handles.delete(number)
      return unlessMissing(thrown) ?? noBytes
    }
  }

  async remove(number: number): Promise<void> {
    await rm(valueFilePath(this.#database, number), { force: true })
    this.#handles.delete(number)
    // Only the close frees the blocks.
    await Promise.all(this.#closing)
  }

  /** Level 1 already leaves less of JSON than LevelDB's Snappy. With a chunk of the full size, the work is one job of the thread pool. */
  compress(value: Buffer): Promise<Buffer> {
    const params = { [constants.ZSTD_c_compressionLevel]: 1 }
    return compress(value, { params, pledgedSrcSize: value.length, chunkSize: value.length })
  }

  async expand(bytes: Buffer, size: number): Promise<Buffer> {
    const options = { chunkSize: size + 1, maxOutputLength: size }
    return size <= expandedInPlaceMax
      ? zstdDecompressSync(bytes, options)
      : decompress(bytes, options)
  }

  async close(): Promise<void> {
    this.#handles.clear()
    await Promise.all(this.#closing)
  }

  #close(opening: Promise<FileHandle>): void {
    const closed = Promise.allSettled([opening.then((handle) => handle.close())])
    this.#closing.add(closed)
    void closed.then(() => this.#closing.delete(closed))
  }
}

/** Turns the error for a missing file into null, and throws any other. */
export function unlessMissing(thrown: unknown): null {
  if (codeOf(thrown) !== 'ENOENT') throw thrown
  return null
}
