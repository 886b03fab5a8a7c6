import { fork } from 'node:child_process'
import { once } from 'node:events'
import { access, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { AnnealError } from '../../../core/errors.ts'
import type { Log } from '../../../core/ports.ts'
import {
  filesOfRows,
  holdsRows,
  type LevelOptions,
  openLevel,
  reasonOf
} from '../level.ts'
import { bytesDropped, type SalvageWay } from './copy-readable-rows.ts'
import { forgetKnowledge } from './salvaged-rows.ts'
import { isForWantOfSpace } from '../../rows/damage.ts'
import type { Database } from '../../rows/database.ts'
import { programBeside } from '../../../server/process/program-beside.ts'

/** What the other process is told, and how it answers. */
export type DatabasePlan = SalvagePlan | TrialPlan
interface SalvagePlan {
  readonly directory: string
  readonly into: string
  readonly options: LevelOptions
  readonly way: SalvageWay
  readonly leftOut: readonly string[]
}
interface TrialPlan {
  readonly directory: string
  readonly options: LevelOptions
  /** For how long rows are read at the most. */
  readonly readMs: number
  /** For how long tables are merged then. */
  readonly mergeMs: number
}
export interface OpenedDatabase {
  readonly database: Database
  /** False where its log was damaged: rows of any partition may be missing, or old. */
  readonly isComplete: boolean
}
export type SalvageAnswer = { readonly rows: number } | { readonly reason: string }

// LevelDB begins to merge tables as soon as it is open.
const merging = { readMs: 0, mergeMs: 2000 }
// Some GiB: nobody waits longer for a node that something else has ended.
const reading = { readMs: 60_000, mergeMs: 0 }

/**
 * The database of a node on its disk, and what becomes of it when files of it are damaged: all that can be read is copied
 * into a new one, which takes its place. From the decision to do so until it is done a mark lies beside it, so that
 * whoever opens it next goes on there.
 */
export class NodeDatabase {
  readonly directory: string
  /** There while the database is opened, with the bytes of its log that earlier tries could not read. */
  readonly #dropped: string
  readonly #mark: string
  /** The new one, once it is complete and until it takes its place. */
  readonly #salvaged: string
  /** The old one, from then on. */
  readonly #damaged: string
  readonly #options: LevelOptions
  readonly #log: Log

  constructor(data: string, options: LevelOptions, log: Log) {
    this.directory = join(data, 'db')
    this.#dropped = join(data, 'dropped')
    this.#mark = join(data, 'salvaging')
    this.#salvaged = join(data, 'db.salvaged')
    this.#damaged = join(data, 'db.before-salvage')
    this.#options = options
    this.#log = log
  }

  /** Errors: as `openLevel`. */
  async open(): Promise<OpenedDatabase> {
    const before = await this.#noteDropped()
    const database = await openLevel(this.directory, this.#options)
    const bytes = before + (await bytesDropped(this.directory))
    if (bytes > 0) {
      this.#log.error(
        { directory: this.directory, bytes },
        'the log of the database is damaged: rows that were written last are missing, and are taken from the other replicas'
      )
      await forgetKnowledge(database).catch(async (thrown) => {
        await database.close()
        throw thrown
      })
    }
    await rm(this.#dropped, { force: true })
    return { database, isComplete: bytes === 0 }
  }

  /**
   * LevelDB goes past what it cannot read once, when it opens the database. A process that ended right then, or only tried
   * it out, has not forgotten what was known of the rows. To be called before it is opened; answers with what was dropped
   * so far.
   */
  async #noteDropped(): Promise<number> {
    const mark = await readFile(this.#dropped, 'latin1').catch(() => null)
    const before = mark === null ? 0 : Number(mark) + (await bytesDropped(this.directory))
    // Where there is no directory yet, nothing was lost. A full disk must not keep the node from starting.
    await writeMark(this.#dropped, String(before)).catch(() => {})
    return before
  }

  /**
   * The database, which is closed, is to be salvaged before it is opened again. Errors: rejects with the damage where
   * nothing is left to be salvaged; where the mark cannot be written.
   */
  async condemn(damage: AnnealError): Promise<void> {
    if (!(await holdsRows(this.directory))) throw damage
    this.#log.error(
      { directory: this.directory, reason: reasonOf(damage) },
      'files of the database are damaged: what can be read of them is copied into a new one, and what is missing is taken from the other replicas'
    )
    await writeMark(this.#mark, '')
  }

  /**
   * Where the database may have ended processes before, as they merged its tables or read its rows: condemns it if that ends
   * another one. Errors: as `condemn`; rejects with the signal's reason once that is aborted.
   */
  async tryOut(how: 'merge' | 'read', signal: AbortSignal): Promise<void> {
    if (!(await holdsRows(this.directory))) return
    await this.#noteDropped()
    const times = how === 'merge' ? merging : reading
    const plan = { directory: this.directory, options: this.#options, ...times }
    const answer = await askElsewhere(plan, signal)
    if (answer !== null) return
    await this.condemn(
      new AnnealError('internal', 'LevelDB ends the process that opens the database, or reads it')
    )
  }

  /**
   * Salvages a database that was condemned, by this process or an earlier one. Answers whether it is another one now. Where
   * there is none any more somebody has moved it away, and the node comes back empty.
   *
   * Errors: AnnealError where nothing can be read, or the disk is full, with what to do; rejects with the signal's reason once
   * that is aborted.
   */
  async settle(signal: AbortSignal): Promise<boolean> {
    if (!(await this.#isCondemned())) return false
    const beganMs = performance.now()
    const isThere = (await holdsRows(this.#salvaged)) || (await this.#copy(signal))
    if (isThere) {
      // The last process may have ended anywhere in between.
      if (await holdsRows(this.directory)) {
        await rm(this.#damaged, { recursive: true, force: true })
        await rename(this.directory, this.#damaged)
      }
      await rm(this.directory, { recursive: true, force: true })
      await rename(this.#salvaged, this.directory)
      const seconds = Math.round(performance.now() - beganMs) / 1000
      this.#log.warn(
        { directory: this.directory, damaged: this.#damaged, seconds },
        'the database was salvaged; the damaged one lies beside it, and can be deleted'
      )
    }
    await rm(this.#mark, { force: true })
    return isThere
  }

  /** Those over which LevelDB ends a process that reads nothing else: one takes the rows of all others with it. */
  async #deadlyFiles(into: string, signal: AbortSignal): Promise<readonly string[]> {
    const { directory } = this
    const files = await filesOfRows(directory)
    const deadly: string[] = []
    for (const file of files) {
      const leftOut = files.filter((other) => other !== file)
      const plan = { directory, into, options: this.#options, way: 'tables', leftOut } as const
      if ((await askElsewhere(plan, signal)) === null) deadly.push(file)
    }
    this.#log.warn(
      { directory, files: deadly },
      'files that end any process that reads them are left out'
    )
    return deadly
  }

  async #isCondemned(): Promise<boolean> {
    try {
      await access(this.#mark)
      return true
    } catch {
      return false
    }
  }

  /** Answers false where there is nothing to be copied. Errors: as `settle`; while the disk is full the mark stays. */
  async #copy(signal: AbortSignal): Promise<boolean> {
    const { directory } = this
    if (!(await holdsRows(directory))) return false
    const into = `${this.#salvaged}.part`
    const reasons: string[] = []
    const copied = async (way: SalvageWay, leftOut: readonly string[] = []): Promise<boolean> => {
      const plan = { directory, into, options: this.#options, way, leftOut }
      const answer = await askElsewhere(plan, signal)
      if (answer !== null && 'rows' in answer) {
        await rename(into, this.#salvaged)
        return true
      }
      if (answer !== null && isForWantOfSpace(answer.reason)) {
        await rm(into, { recursive: true, force: true })
        throw new AnnealError(
          'disk_full',
          `the damaged database in ${directory} is to be copied, and its disk is full: ${answer.reason}. Free as much space as the database takes, and start again: the node goes on there.`
        )
      }
      reasons.push(answer === null ? endedIt : answer.reason)
      return false
    }
    if ((await copied('levels')) || (await copied('tables'))) return true
    if (reasons.at(-1) === endedIt) {
      const deadly = await this.#deadlyFiles(into, signal)
      if (deadly.length > 0 && (await copied('tables', deadly))) return true
    }
    await rm(into, { recursive: true, force: true })
    await rm(this.#mark, { force: true })
    throw new AnnealError(
      'internal',
      `the damaged database in ${directory} could not be salvaged: ${reasons.join('; ')}. Move the directory away and start again: the node comes back empty and takes its data from the other replicas.`
    )
  }
}

const endedIt = 'LevelDB ended the process'

/** For the next process, should this one end. Errors: as the file system. */
function writeMark(path: string, text: string): Promise<void> {
  return writeFile(path, text, { flush: true })
}

/** Has another process do it. Answers null where LevelDB has ended that. */
async function askElsewhere(
  plan: DatabasePlan,
  signal: AbortSignal
): Promise<SalvageAnswer | null> {
  const program = programBeside(import.meta.url, 'salvage-process')
  const child = fork(program, { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] })
  const kill = () => child.kill('SIGKILL')
  const answers: SalvageAnswer[] = []
  // Only the child can send here, and it is the same program.
  child.on('message', (received) => answers.push(received as SalvageAnswer))
  signal.addEventListener('abort', kill)
  child.send(plan)
  await once(child, 'exit')
  signal.removeEventListener('abort', kill)
  signal.throwIfAborted()
  return answers[0] ?? null
}
