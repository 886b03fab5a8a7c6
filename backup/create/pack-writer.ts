import { mebi } from '../../core/limits.ts'
import { type Block, blockRowsMax, rowCountOf } from '../format/block.ts'
import { PackBuilder } from '../format/pack.ts'
import { backupFailed } from '../target/target.ts'
import type { BackupRun } from './backup-run.ts'
import { packBytesMin, packGrowth } from './capacity.ts'
import type { StoredLeaves } from './stored-leaves.ts'

/** A slow run writes smaller packs, so that an interruption loses little. This age grows with the packs. */
const packAgeMsMax = 10_000
/** The usual room for the block that fills a pack, and for the index. */
const overhangBytes = 4 * mebi

/** Puts blocks into packs. One pack is written while the next is filled. */
export class PackWriter {
  readonly #run: BackupRun
  readonly #stored: StoredLeaves
  readonly #backupNumber: number
  #open: PackBuilder | null = null
  #openedMs = 0
  /** The latest write. It stays rejected after a failure. */
  #writing: Promise<void> = Promise.resolve()
  /** The write before that one. */
  #previous: Promise<void> = Promise.resolve()

  constructor(run: BackupRun, stored: StoredLeaves, backupNumber: number) {
    this.#run = run
    this.#stored = stored
    this.#backupNumber = backupNumber
  }

  /** Adds a block to the current pack. A run must add each leaf at most once. Errors: `backup_failed`. */
  async add(partition: number, block: Block): Promise<void> {
    const { archive, source, job, courtesy } = this.#run
    if (rowCountOf(block) > blockRowsMax) {
      throw backupFailed(`a leaf of partition ${partition} has too many rows for a backup`)
    }
    const growth = packGrowth(this.#stored.packCount, source.memoryBytes)
    if (this.#open === null) {
      const { partitions } = source.ring()
      const bytes = growth * packBytesMin + overhangBytes
      this.#open = new PackBuilder(archive, this.#backupNumber, partitions, bytes)
      this.#openedMs = job.ports.clock.monotonic()
    }
    const pack = this.#open
    pack.add(partition, block)
    job.counts.rowsSent += rowCountOf(block)
    const isOld = job.ports.clock.monotonic() - this.#openedMs > growth * packAgeMsMax
    if (pack.bytes >= growth * packBytesMin || pack.isIndexFull || isOld) this.#close(pack)
    // This bounds the memory if the target is slower than the cluster.
    await this.#previous
    await courtesy.take(block.frame.length, job.signal)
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
    const { archive, job, lock } = this.#run
    const content = await pack.finish()
    await lock.confirm()
    await archive.target.write(`packs/${pack.name}`, content)
    this.#stored.add({ name: pack.name, bytes: content.length }, pack.index)
    job.counts.bytes += content.length
  }
}
