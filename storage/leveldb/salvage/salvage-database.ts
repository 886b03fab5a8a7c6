import { fork } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { rename, writeFile } from 'node:fs/promises'
import { extname, join } from 'node:path'
import { AnnealError } from '../../../core/errors.ts'
import type { Log } from '../../../core/ports.ts'
import { rootMessage } from '../../rows/damage.ts'
import { type OpenedDatabase, openBatchChain } from '../batch-chain.ts'
import { checkFiles } from '../files/check-files.ts'
import { openSyncedFile } from '../files/synced-file.ts'
import { dataFiles, openLevel } from '../level.ts'
import type { LevelOptions } from '../level-options.ts'
import type { SalvageWay } from './copy-readable-rows.ts'
import { removeAll, type SalvageRequest } from './copy-readable-rows.ts'

/** A node's LevelDB directory, and the marker file beside it that lets a salvage resume after a crash. */
export class DatabaseDirectory {
  readonly directory: string
  readonly #data: string
  readonly #corruptMark: string
  readonly #options: LevelOptions
  readonly #log: Log

  constructor(data: string, options: LevelOptions, log: Log) {
    this.directory = join(data, 'db')
    this.#data = data
    this.#corruptMark = join(data, 'salvaging')
    this.#options = options
    this.#log = log
  }

  /** Checks the files, opens the database, and tells whether it has lost rows. Errors: as `checkFiles` and `openLevel`. */
  async open(checkedBytesMax = Infinity, signal?: AbortSignal): Promise<OpenedDatabase> {
    const { directory } = this
    if (await holdsRows(directory)) await checkFiles(directory, checkedBytesMax, signal)
    const level = await openLevel(directory, this.#options)
    const mark = await openSyncedFile(this.#data, this.#log)
    const close = () => level.close().finally(mark.close)
    return openBatchChain({ ...level, close }, mark, this.#log).catch(async (thrown) => {
      await close()
      throw thrown
    })
  }

  /** Schedules a salvage of the closed database. */
  async markCorrupt(damage: AnnealError): Promise<void> {
    this.#log.error(
      { directory: this.directory, reason: rootMessage(damage) },
      'files of the database are damaged: copying the readable rows and fetching the rest from the other replicas'
    )
    await writeFile(this.#corruptMark, '', { flush: true })
  }

  /**
   * Replaces a database that is marked corrupt by a copy of its readable rows. Returns whether it did.
   *
   * Errors: AnnealError if nothing is readable or the disk is full; the reason of the aborted signal.
   */
  async recover(signal: AbortSignal): Promise<boolean> {
    if (!existsSync(this.#corruptMark)) return false
    const { directory } = this
    const [salvaged, damaged] = [`${directory}.salvaged`, `${directory}.before-salvage`]
    const beganMs = performance.now()
    // An earlier process may have stopped after any step, and an operator may have moved the directory away.
    const hasCopy = await holdsRows(salvaged)
    const hasOriginal = await holdsRows(directory)
    if (hasOriginal) {
      if (!hasCopy) await this.#copyTo(salvaged, signal)
      await removeAll(damaged)
      await rename(directory, damaged)
    }
    // A database without tables and logs starts empty.
    await removeAll(directory)
    if (hasOriginal || hasCopy) {
      await rename(salvaged, directory)
      const seconds = Math.round(performance.now() - beganMs) / 1000
      this.#log.warn(
        { directory, damaged, seconds },
        'the database was salvaged; the damaged one beside it can be deleted'
      )
    }
    await removeAll(this.#corruptMark)
    return hasOriginal || hasCopy
  }

  async #copyTo(salvaged: string, signal: AbortSignal): Promise<void> {
    const { directory } = this
    const into = `${salvaged}.part`
    const failures: string[] = []
    const copy = async (way: SalvageWay, leftOut: readonly string[] = []): Promise<boolean> => {
      const failure = await this.#inChild({ way, into, leftOut }, signal)
      if (failure === null) return true
      failures.push(failure)
      await removeAll(into)
      if (!failure.includes('No space left')) return false
      throw new AnnealError(
        'disk_full',
        `cannot salvage the database in ${directory}, because its disk is full: ${failure}. Free as much space as the database takes, and start again.`
      )
    }
    if ((await copy('levels')) || (await copy('tables'))) return rename(into, salvaged)
    const crashing = failures.at(-1) === crashed ? await this.#crashingFiles(into, signal) : []
    if (crashing.length > 0 && (await copy('tables', crashing))) return rename(into, salvaged)
    await removeAll(into)
    await removeAll(this.#corruptMark)
    throw new AnnealError(
      'internal',
      `the damaged database in ${directory} could not be salvaged: ${failures.join('; ')}. Move the directory away and start again: the node fetches its data from the other replicas.`
    )
  }

  /** Reads each file alone, to find the files that crash LevelDB. */
  async #crashingFiles(into: string, signal: AbortSignal): Promise<readonly string[]> {
    const all = await dataFiles(this.directory)
    const files: string[] = []
    for (const file of all) {
      const leftOut = all.filter((other) => other !== file)
      const failure = await this.#inChild({ way: 'tables', into, leftOut }, signal)
      if (failure === crashed) files.push(file)
    }
    this.#log.warn({ directory: this.directory, files }, 'skipping files that crash LevelDB')
    return files
  }

  /** Returns why the task failed, or null on success. */
  async #inChild(
    task: Omit<SalvageRequest, 'directory' | 'options'>,
    signal: AbortSignal
  ): Promise<string | null> {
    signal.throwIfAborted()
    // The extension differs between the source and the bundle.
    const program = new URL(`./salvage-process${extname(import.meta.url)}`, import.meta.url)
    const child = fork(program, { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] })
    const kill = () => child.kill('SIGKILL')
    let failure: string | null = crashed
    child.on('message', (reply: { failure: string | null }) => {
      failure = reply.failure
    })
    signal.addEventListener('abort', kill)
    child.send({
      directory: this.directory,
      options: this.#options,
      ...task
    } satisfies SalvageRequest)
    await once(child, 'close')
    signal.removeEventListener('abort', kill)
    signal.throwIfAborted()
    return failure
  }
}

const crashed = 'LevelDB crashed the process'
const holdsRows = async (directory: string) => (await dataFiles(directory)).length > 0
