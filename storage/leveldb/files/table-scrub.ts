import { randomInt } from 'node:crypto'
import { join } from 'node:path'
import { rotateBy } from '../../../ring/ring.ts'
import type { ScanThread } from '../scan-thread.ts'
import { checkTable } from './check-table.ts'
import { readLevelManifest } from './manifest.ts'

/** Verifies the tables of an open database in turn. */
export class TableScrub {
  readonly #directory: string
  readonly #thread: ScanThread
  /** The names and sizes of the tables that this pass has yet to check. */
  #queue: [string, number][] = []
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
      if (this.#queue.length === 0) {
        const tables = [...(await readLevelManifest(this.#directory)).tables]
        // With a fixed start, a node that restarts often would never reach some tables.
        this.#queue = rotateBy(tables, randomInt(tables.length + 1))
        this.#tablesInPass = tables.length
      }
      this.#owedPasses -= 1 / Math.max(1, this.#tablesInPass)
      const table = this.#queue.pop()
      if (table !== undefined) bytes += await this.#checkUnlessCompacted(...table)
    }
    return bytes
  }

  async #checkUnlessCompacted(name: string, size: number): Promise<number> {
    const path = join(this.#directory, name)
    try {
      if (!(await this.#thread.confirmsTable(path, size))) await checkTable(path, size)
      return size
    } catch (thrown) {
      // A compaction changes the manifest before it deletes its tables.
      const { tables } = await readLevelManifest(this.#directory)
      if (tables.has(name)) throw thrown
      this.#queue = this.#queue.filter(([queued]) => tables.has(queued))
      return 0
    }
  }
}
