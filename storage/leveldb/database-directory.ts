import { existsSync } from 'node:fs'
import { readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { AnnealError } from '../../core/errors.ts'
import type { Log } from '../../core/ports.ts'
import { rootMessage } from '../rows/damage.ts'
import { type OpenedStorage, openWithValueFiles } from '../values/open-values.ts'
import { checkFiles } from './files/check-files.ts'
import { corruption } from './files/checksum.ts'
import { DiskFiles, valuesFolder } from './files/disk-files.ts'
import { syncDirectory } from './files/sync-directory.ts'
import { openSyncedFile } from './files/synced-file.ts'
import { dataFiles, openLevel } from './level.ts'
import type { LevelOptions } from './level-options.ts'

/** The databases in a data directory, and the marks beside them. A mark is an empty file, so it has no byte to damage. */
export interface DatabasePaths {
  /** The database that the node uses. */
  readonly database: string
  /** A damaged database that the node has replaced by an empty one. */
  readonly setAside: string
  /** The complete result of a salvage, until it has replaced `database`. */
  readonly salvaged: string
  /** The database that the last salvage has replaced. */
  readonly beforeSalvage: string
  /** The files that `anneal clone` has copied so far. */
  readonly partialClone: string
  /** Holds the id of the cluster that `database` was cloned from, until the node has joined it. */
  readonly clonedFrom: string
  /** Exists while `database` is known to be damaged. */
  readonly damagedMark: string
  /** Exists while every partition of this node has a replica on another node. */
  readonly replicatedMark: string
  /** Exists from the moment a database is set aside until the node has its data back. */
  readonly refillingMark: string
}

/** This file lies among those of LevelDB, so that it goes wherever the database goes. */
export const clonedFromFile = 'CLONED-FROM'

export function databasePathsIn(data: string): DatabasePaths {
  return {
    database: join(data, 'db'),
    setAside: join(data, 'db.damaged'),
    salvaged: join(data, 'db.salvaged'),
    beforeSalvage: join(data, 'db.before-salvage'),
    partialClone: join(data, 'db.clone'),
    clonedFrom: join(data, 'db', clonedFromFile),
    damagedMark: join(data, 'salvaging'),
    replicatedMark: join(data, 'replicated'),
    refillingMark: join(data, 'refilling')
  }
}

/**
 * Opens a node's database, and replaces a damaged one by an empty one if other nodes have the data. The marks let the next
 * process continue after a crash at any step. See docs/internals/storage.md#salvage.
 */
export class DatabaseDirectory {
  readonly directory: string
  readonly #data: string
  readonly #paths: DatabasePaths
  readonly #options: LevelOptions
  readonly #log: Log

  constructor(data: string, options: LevelOptions, log: Log) {
    this.#paths = databasePathsIn(data)
    this.directory = this.#paths.database
    this.#data = data
    this.#options = options
    this.#log = log
  }

  /** Checks the files, opens the database, and tells whether it has lost rows. Errors: as `checkFiles` and `openLevel`. */
  async open(checkedBytesMax = Infinity, signal?: AbortSignal): Promise<OpenedStorage> {
    const { directory } = this
    if (await holdsRows(directory)) await checkFiles(directory, checkedBytesMax, signal)
    const level = await openLevel(directory, this.#options, this.#log)
    const mark = await openSyncedFile(this.#data, this.#log)
    const close = () => level.close().finally(mark.close)
    const files = new DiskFiles(directory, this.#options)
    const checkLoss = (loss: string) => this.#checkLostValues(loss)
    return openWithValueFiles({ ...level, close }, files, mark, this.#log, checkLoss).catch(
      async (thrown) => {
        await close()
        throw thrown
      }
    )
  }

  /**
   * Lets a start go on without a value file only if other replicas have its values. The node deletes the rows of the values that no
   * replica has, so putting the file back later would not help. If the whole folder is gone, a copy has probably left it out on all nodes.
   */
  #checkLostValues(loss: string): void {
    const folder = join(this.directory, valuesFolder)
    if (!existsSync(this.#paths.replicatedMark)) {
      const message = `${loss}, and may have held the only copy of some values. Nothing was changed. Put it back into ${folder}, or restore a backup into an empty data directory. To go on without those values, run \`anneal salvage --data ${this.#data}\``
      throw new AnnealError('internal', message)
    }
    if (!existsSync(folder)) throw corruption(folder, 'the folder of the value files is missing')
  }

  /** Whether the node has set a database aside and still lacks data of it. Such a node must not found a cluster. */
  get isRefilling(): boolean {
    return existsSync(this.#paths.refillingMark)
  }

  /** Returns the id of the cluster that the database was cloned from, or null if the node has joined it since or is no clone. */
  async readClonedFrom(): Promise<string | null> {
    const { clonedFrom } = this.#paths
    return existsSync(clonedFrom) ? readFile(clonedFrom, 'utf8') : null
  }

  /** Records that the node belongs to a cluster. */
  async noteJoined(): Promise<void> {
    await removeAll(this.#paths.clonedFrom)
  }

  /** Records that the node has received its data from the other replicas. */
  async noteRefilled(): Promise<void> {
    await this.#removeMark(this.#paths.refillingMark)
    this.#log.info(
      { damaged: this.#paths.setAside },
      'the node has its data back; the damaged database can be deleted'
    )
  }

  /** Records that every partition of this node has a replica on another node. */
  async noteReplicated(): Promise<void> {
    await this.#putMark(this.#paths.replicatedMark)
  }

  /** Records that this node is the only replica of some partition. */
  async noteSoleReplica(): Promise<void> {
    await this.#removeMark(this.#paths.replicatedMark)
  }

  /** Records that the closed database is damaged, so that no start uses it again. */
  async markDamaged(damage: AnnealError): Promise<void> {
    this.#log.error(
      { directory: this.directory, reason: rootMessage(damage) },
      'files of the database are damaged'
    )
    await this.#putMark(this.#paths.damagedMark)
  }

  /**
   * Moves a database that is marked as damaged out of the way, so that `open` creates an empty one.
   *
   * Errors: `internal` if the database may hold the last copy of a key, or if a salvage is unfinished.
   */
  async setAsideIfDamaged(): Promise<void> {
    const { database, salvaged, damagedMark, replicatedMark } = this.#paths
    const command = `\`anneal salvage --data ${this.#data}\``
    if (existsSync(salvaged)) {
      const message = `the salvage of ${database} was interrupted. Run ${command} again, and then start the node`
      throw new AnnealError('internal', message)
    }
    if (!existsSync(damagedMark)) return
    // An earlier process or an operator may have moved the database already.
    if (existsSync(database)) {
      if (!existsSync(replicatedMark)) {
        const message = `the database in ${database} is damaged, and may hold the only copy of some keys. Nothing in it was changed. Run ${command} to rescue the readable keys, or restore a backup into an empty data directory`
        throw new AnnealError('internal', message)
      }
      await this.#setAside()
    }
    await this.#removeMark(damagedMark)
  }

  /** Deletes the files of an interrupted clone. A node that starts without them is filled, and needs their space. */
  async deletePartialClone(): Promise<void> {
    const { partialClone } = this.#paths
    if (!existsSync(partialClone)) return
    this.#log.warn(
      { directory: partialClone },
      'deleting an unfinished clone: the node starts empty, and fetches its data from the other replicas'
    )
    await removeAll(partialClone)
  }

  /** Keeps one damaged database at most, so that a failing disk does not fill up with them. */
  async #setAside(): Promise<void> {
    const { database, setAside, refillingMark } = this.#paths
    if (existsSync(setAside) && this.isRefilling) {
      // The earlier database may have keys that this node has not received again.
      this.#log.warn(
        { directory: database, damaged: setAside },
        'deleting the partly refilled database, which is damaged too; the one that was set aside earlier stays'
      )
      await removeAll(database)
    } else {
      if (existsSync(setAside)) {
        this.#log.warn({ damaged: setAside }, 'deleting the database that was set aside earlier')
        await removeAll(setAside)
      }
      await this.#putMark(refillingMark)
      await rename(database, setAside)
    }
    await syncDirectory(this.#data)
    this.#log.warn(
      { directory: database, damaged: setAside },
      'the database is damaged and was set aside: the node starts empty, and fetches its data from the other replicas'
    )
  }

  async #putMark(path: string): Promise<void> {
    if (existsSync(path)) return
    await writeFile(path, '', { mode: 0o600 })
    await syncDirectory(this.#data)
  }

  async #removeMark(path: string): Promise<void> {
    if (!existsSync(path)) return
    await removeAll(path)
    await syncDirectory(this.#data)
  }
}

/** Whether the directory exists and has a table or a log. */
export async function holdsRows(directory: string): Promise<boolean> {
  return (await dataFiles(directory)).length > 0
}

/** Deletes a file or a whole directory, if it exists. */
export function removeAll(path: string): Promise<void> {
  return rm(path, { recursive: true, force: true })
}
