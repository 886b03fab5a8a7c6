/** The receiver's side of a clone. See docs/internals/storage.md#clones. */

import { createWriteStream } from 'node:fs'
import { mkdir, readdir, readFile, rename, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { DecodeError } from '../../../core/errors.ts'
import { mebi } from '../../../core/limits.ts'
import { sumOf } from '../../../core/lists.ts'
import { dropSourceRecords } from '../../rows/source-records.ts'
import { openWithValueFiles } from '../../values/open-values.ts'
import { clonedFromFile, databasePathsIn, removeAll } from '../database-directory.ts'
import { checkFiles } from '../files/check-files.ts'
import { checkTable } from '../files/check-table.ts'
import { corruption } from '../files/checksum.ts'
import { DiskFiles, syncDatabaseNames, valuesFolder } from '../files/disk-files.ts'
import { syncDirectory, syncFile } from '../files/sync-directory.ts'
import { syncedFileName } from '../files/synced-file.ts'
import { openLevel } from '../level.ts'
import type { LevelOptions } from '../level-options.ts'
import { removeOpeningMark } from '../run-with-database.ts'
import type { RoundReader } from './round-reader.ts'
import { idOfFile, isValueFile, numberOfFile, pathOfFile, type RoundHead } from './send-round.ts'

/** Says where the tables of a partial clone come from. */
interface CloneSource {
  /** The twin that a later run asks first. Null after it has sent a damaged file. */
  readonly node: string | null
  readonly opening: string
  /** `prepare` opens the copy, and LevelDB then writes tables of its own. Their numbers are higher than this. */
  readonly newestTable: number
  /** A value file with a higher number may have grown since it has arrived. */
  readonly newestValues: number
}

const sourceFile = 'SOURCE'
const noSource: CloneSource = { node: null, opening: '', newestTable: 0, newestValues: 0 }

/** The copy of a twin's database, under a name that no node opens. The caller must hold the lock of the data directory. */
export class PartialClone {
  source = noSource
  /** The bytes of the twin's files, and of those that have not arrived, as of the latest round. */
  totalBytes = 0
  leftBytes = 0
  readonly #data: string
  readonly #directory: string

  private constructor(data: string) {
    this.#data = data
    this.#directory = databasePathsIn(data).partialClone
  }

  /** Resumes the copy in a data directory. It writes nothing before the first round. */
  static async open(data: string): Promise<PartialClone> {
    const clone = new PartialClone(data)
    clone.source = await readFile(join(clone.#directory, sourceFile), 'utf8')
      .then((text) => ({ ...noSource, ...JSON.parse(text) }))
      .catch(() => noSource)
    return clone
  }

  /** Lists the twin's tables that have arrived and were verified, and its whole value files. See `idOfFile`. */
  async tables(): Promise<string[]> {
    const { newestTable, newestValues } = this.source
    const isWhole = (name: string) =>
      isValueFile(name)
        ? numberOfFile(name) <= newestValues
        : name.endsWith('.ldb') && numberOfFile(name) <= newestTable
    return (await this.#paths())
      .map((path) => basename(path))
      .filter(isWhole)
      .map(idOfFile)
  }

  /** Lists the paths of all files, relative to the copy. */
  async #paths(): Promise<string[]> {
    const paths = await readdir(this.#directory, { recursive: true }).catch(() => [])
    return paths.filter((path) => path !== valuesFolder)
  }

  /** Deletes all files but the tables that the twin still has. Those of another opening go too, whatever their names. */
  async beginRound(node: string, { opening, tables }: RoundHead): Promise<void> {
    await mkdir(join(this.#directory, valuesFolder), { recursive: true, mode: 0o700 })
    const received = new Set(opening === this.source.opening ? await this.tables() : [])
    const live = tables.filter(({ name }) => received.has(idOfFile(name)))
    const kept = new Set([sourceFile, ...live.map(({ name }) => name)])
    for (const path of await this.#paths())
      if (!kept.has(basename(path))) await removeAll(join(this.#directory, path))
    await syncDatabaseNames(this.#directory)
    const newestOf = (ofValues: boolean) =>
      tables
        .filter(({ name }) => isValueFile(name) === ofValues)
        .reduce((newest, { name }) => Math.max(newest, numberOfFile(name)), 0)
    await this.record({ node, opening, newestTable: newestOf(false), newestValues: newestOf(true) })
    this.totalBytes = sumOf(tables, ({ size }) => size)
    this.leftBytes = this.totalBytes - sumOf(live, ({ size }) => size)
  }

  /** Replaces `source`, also for later runs. */
  async record(source: CloneSource): Promise<void> {
    const path = join(this.#directory, sourceFile)
    await writeFile(`${path}.part`, JSON.stringify(source), { flush: true })
    await rename(`${path}.part`, path)
    await syncDirectory(this.#directory)
    this.source = source
  }

  /** Stores the files of a round, and returns whether they have completed a checkpoint. Errors: a corruption; those of the reader. */
  async receive(round: RoundReader): Promise<boolean> {
    let last: string | null = null
    let storing = Promise.resolve()
    try {
      for (let file = await round.nextFile(); file !== null; file = await round.nextFile()) {
        const path = pathOfFile(this.#directory, file.name)
        const isSealed =
          isValueFile(file.name) && numberOfFile(file.name) <= this.source.newestValues
        if (!isSealed && !file.name.endsWith('.ldb')) {
          this.totalBytes += file.size
          this.leftBytes += file.size
        }
        const part = createWriteStream(`${path}.part`, { highWaterMark: 4 * mebi })
        await pipeline(this.#counted(round.bytes(file.size)), part)
        // One file is synced and verified while the next one arrives.
        await storing
        storing = store(path, file.size)
        storing.catch(() => {})
        last = file.name
      }
    } finally {
      await storing
    }
    if (last === null) throw new DecodeError('the round has no file')
    if (!last.startsWith('MANIFEST')) return false
    await writeFile(join(this.#directory, 'CURRENT'), `${last}\n`, { flush: true })
    return true
  }

  async *#counted(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const chunk of chunks) {
      this.leftBytes = Math.max(0, this.leftBytes - chunk.length)
      yield chunk
    }
  }

  /**
   * Checks that the checkpoint has all batches up to `synced`, and deletes the records that speak for the twin. The deletions
   * go through the chain, because its digest covers those records. Errors: a corruption.
   */
  async prepare({ synced, clusterId }: RoundHead, options: LevelOptions): Promise<void> {
    await writeFile(join(this.#directory, clonedFromFile), clusterId, { flush: true })
    await checkFiles(this.#directory, 0)
    const level = await openLevel(this.#directory, options)
    try {
      const ignore = () => {}
      const log = { debug: ignore, info: ignore, warn: ignore, error: ignore }
      const files = new DiskFiles(this.#directory, options)
      const chain = await openWithValueFiles(level, files, { number: synced, record: ignore }, log)
      if (chain.isSalvaged)
        throw corruption(this.#directory, 'its logs, records or value files are incomplete')
      await dropSourceRecords(chain.database)
    } finally {
      await level.close()
    }
  }

  /** Makes the prepared copy the node's database. The marks of an earlier database go first, because a start would apply them to this one. */
  async install(): Promise<void> {
    const { database, damagedMark } = databasePathsIn(this.#data)
    await removeAll(join(this.#data, syncedFileName))
    await removeAll(damagedMark)
    await removeOpeningMark(this.#data)
    await syncDirectory(this.#data)
    await syncDatabaseNames(this.#directory)
    await rename(this.#directory, database)
    await syncDirectory(this.#data)
    await removeAll(join(database, sourceFile))
  }
}

/** Gives a received file its name. A table is verified first, because a compaction would give a damaged block new checksums. A value keeps its own. */
async function store(path: string, size: number): Promise<void> {
  const part = `${path}.part`
  await syncFile(part)
  if (path.endsWith('.ldb')) await checkTable(part, size)
  await rename(part, path)
}
