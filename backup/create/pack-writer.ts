import { lengthOf } from '../format/envelope.ts'
import { type Archive, PackBuilder } from '../format/pack.ts'
import { type Leaf, rowCountOf } from '../format/rows.ts'
import type { Job } from '../job.ts'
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

/** Puts leaves into packs. One pack is written while the next is filled. */
export class PackWriter {
  readonly #options: PackWriterOptions
  #open: PackBuilder | null = null
  #openedMs = 0
  /** The latest write. It stays rejected after a failure. */
  #writing: Promise<void> = Promise.resolve()

  constructor(options: PackWriterOptions) {
    this.#options = options
  }

  /** Adds a block. A run must add each leaf at most once. Errors: `backup_failed`. */
  async add(partition: number, leaves: readonly Leaf[]): Promise<void> {
    const { archive, backupNumber, partitions, job } = this.#options
    if (leaves.length === 0) return
    if (this.#open === null) {
      this.#open = new PackBuilder(archive.envelope, backupNumber, partitions)
      this.#openedMs = performance.now()
    }
    const pack = this.#open
    await pack.add(partition, leaves)
    for (const leaf of leaves) job.counts.rowsSent += rowCountOf(leaf)
    const isDue = pack.bytes >= packBytes || performance.now() - this.#openedMs > packAgeMsMax
    // Each caller that fills a pack waits for the previous one, which bounds the memory.
    if (pack === this.#open && isDue) await this.#close(pack)
  }

  /** Resolves when all leaves are in the target. */
  async flush(): Promise<void> {
    if (this.#open !== null) await this.#close(this.#open)
    await this.#writing
  }

  /** Starts to write the pack after the previous one, and returns the write of that one. */
  #close(pack: PackBuilder): Promise<void> {
    const previous = this.#writing
    this.#open = null
    this.#writing = previous.then(() => this.#write(pack))
    this.#writing.catch(() => {})
    return previous
  }

  async #write(pack: PackBuilder): Promise<void> {
    const { archive, stored, job, beforeWrite } = this.#options
    const { parts, index } = await pack.finish()
    await beforeWrite()
    await archive.target.write(`packs/${pack.name}`, parts)
    const bytes = lengthOf(parts)
    stored.add({ name: pack.name, bytes }, index)
    job.counts.bytes += bytes
  }
}
