import { type Block, blockRowsMax, rowCountOf } from '../format/block.ts'
import { type Archive, PackBuilder } from '../format/pack.ts'
import type { Job } from '../job.ts'
import { backupFailed } from '../target/target.ts'
import type { StoredLeaves } from './stored-leaves.ts'

export interface PackWriterOptions {
  readonly archive: Archive
  readonly job: Job
  readonly stored: StoredLeaves
  readonly backupNumber: number
  readonly partitions: number
  /** Rejects if the run may no longer write. */
  readonly beforeWrite: () => Promise<void>
}

const packBytes = 16 * 1024 * 1024
/** A slow run writes smaller packs, so that an interruption loses little. */
const packAgeMsMax = 10_000

/** Puts blocks into packs. One pack is written while the next is filled. */
export class PackWriter {
  readonly #options: PackWriterOptions
  #open: PackBuilder | null = null
  #openedMs = 0
  /** The latest write. It stays rejected after a failure. */
  #writing: Promise<void> = Promise.resolve()
  /** The write before that one. */
  #previous: Promise<void> = Promise.resolve()

  constructor(options: PackWriterOptions) {
    this.#options = options
  }

  /** Adds a block to the current pack. A run must add each leaf at most once. Errors: `backup_failed`. */
  async add(partition: number, block: Block): Promise<void> {
    const { archive, backupNumber, partitions, job } = this.#options
    if (rowCountOf(block) > blockRowsMax) {
      throw backupFailed(`a leaf of partition ${partition} has too many rows for a backup`)
    }
    if (this.#open === null) {
      this.#open = new PackBuilder(archive.envelope, backupNumber, partitions)
      this.#openedMs = performance.now()
    }
    const pack = this.#open
    pack.add(partition, block)
    job.counts.rowsSent += rowCountOf(block)
    const isOld = performance.now() - this.#openedMs > packAgeMsMax
    if (pack.bytes >= packBytes || pack.isIndexFull || isOld) this.#close(pack)
    // This bounds the memory if the target is slower than the cluster.
    await this.#previous
  }

  /** Resolves when all leaves are in the target. */
  flush(): Promise<void> {
    if (this.#open !== null) this.#close(this.#open)
    return this.#writing
  }

  #close(pack: PackBuilder): void {
    this.#open = null
    this.#previous = this.#writing
    this.#writing = this.#previous.then(() => this.#write(pack))
    // The next caller that waits for the writes gets the failure.
    this.#writing.catch(() => {})
  }

  async #write(pack: PackBuilder): Promise<void> {
    const { archive, stored, job, beforeWrite } = this.#options
    const content = await pack.finish()
    await beforeWrite()
    await archive.target.write(`packs/${pack.name}`, content)
    stored.add({ name: pack.name, bytes: content.length }, pack.index)
    job.counts.bytes += content.length
  }
}
