import { randomInt } from 'node:crypto'
import { join } from 'node:path'
import { rotateBy } from '../../../ring/ring.ts'
import type { ScanThread } from '../scan-thread.ts'
import { checkTable } from './check-table.ts'
import { type LevelManifest, readLevelManifest, readNewEdits } from './manifest.ts'

/** Verifies the tables of an open database in turn. */
export class TableScrub {
  readonly #directory: string
  readonly #thread: ScanThread
  /** The names and sizes of the tables that this pass has yet to check. */
  #queue: [string, number][] = []
  /** The manifest that was read for this pass. */
  #manifest: LevelManifest | null = null
  #tablesInPass = 0
  #owedPasses = 0

  constructor(directory: string, thread: ScanThread) {
    this.#thread = thread
    this.#directory = directory
  }

  /** See `Levels.checkTables`. */
  readonly check = async (passes: number): Promise<number> => {
    let bytes = 0
    this.#owedPasses += passes
    while (this.#owedPasses > 0) {
      if (this.#manifest === null || this.#queue.length === 0) {
        this.#manifest = await readLevelManifest(this.#directory)
        const tables = [...this.#manifest.tables]
        // With a fixed start, a node that restarts often would never reach some tables.
        this.#queue = rotateBy(tables, randomInt(tables.length + 1))
        this.#tablesInPass = tables.length
      }
      this.#owedPasses -= 1 / Math.max(1, this.#tablesInPass)
      const table = this.#queue.pop()
      if (table !== undefined) bytes += await this.#checkUnlessCompacted(this.#manifest, ...table)
    }
    return bytes
  }

  async #checkUnlessCompacted(
    manifest: LevelManifest,
    name: string,
    size: number
  ): Promise<number> {
    const path = join(this.#directory, name)
    try {
      if (!(await this.#thread.confirmsTable(path, size))) await checkTable(path, size)
      return size
    } catch (thrown) {
      // A compaction changes the manifest before it deletes its tables.
      await readNewEdits(manifest)
      const { tables } = manifest
      if (tables.has(name)) throw thrown
      this.#queue = this.#queue.filter(([queued]) => tables.has(queued))
      return 0
    }
  }
}
