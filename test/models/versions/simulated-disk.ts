import { MemoryLevel } from 'memory-level'
import { asBuffer } from '../../../core/bytes.ts'
import { adaptLevel } from '../../../storage/leveldb/level.ts'
import type { Database, DatabaseOperation } from '../../../storage/rows/database.ts'
import { ForwardingDatabase } from '../../storage/forwarding-database.ts'

/** The rows of a disk, by their keys in Latin-1. */
export type DiskImage = ReadonlyMap<string, Buffer>

/**
 * An in-memory database that can lose power. A crash keeps the synced rows, and perhaps the batch in flight.
 */
export class SimulatedDisk extends ForwardingDatabase {
  readonly #synced: Map<string, Buffer>
  #unsynced: (readonly DatabaseOperation[])[] = []
  #losingPower = false

  private constructor(database: Database, image: DiskImage) {
    super(database)
    this.#synced = new Map(image)
  }

  static async open(image: DiskImage): Promise<SimulatedDisk> {
    const level = new MemoryLevel<Buffer, Buffer>({
      keyEncoding: 'buffer',
      valueEncoding: 'buffer'
    })
    await level.open()
    const disk = new SimulatedDisk(adaptLevel(level), image)
    await disk.inner.batch(
      [...image].map(([key, value]) => ({ type: 'put', key: Buffer.from(key, 'latin1'), value }))
    )
    return disk
  }

  override async batch(operations: DatabaseOperation[]): Promise<void> {
    if (this.#losingPower) {
      this.#unsynced.push(operations)
      return new Promise(() => {})
    }
    await this.inner.batch(operations)
    this.#unsynced.push(operations)
    this.#apply(this.#unsynced.length)
  }

  /** A copy of the current contents. */
  get image(): DiskImage {
    return new Map(this.#synced)
  }

  get unsyncedBatches(): number {
    return this.#unsynced.length
  }

  /** From now on, batches may reach the disk but are never acknowledged. */
  losePower(): void {
    this.#losingPower = true
  }

  /** The contents after a power failure that keeps `batches` of the unsynced batches. */
  crash(batches: number): DiskImage {
    this.#apply(batches)
    return this.image
  }

  /** Silently changes or deletes the rows under a prefix. */
  async tamper(prefix: Buffer, change: (value: Buffer) => Buffer | null): Promise<void> {
    for (const [key, value] of this.#synced) {
      if (!key.startsWith(prefix.toString('latin1'))) continue
      const row = Buffer.from(key, 'latin1')
      const changed = change(Buffer.from(value))
      const operation: DatabaseOperation =
        changed === null ? { type: 'del', key: row } : { type: 'put', key: row, value: changed }
      await this.batch([operation])
    }
  }

  #apply(batches: number): void {
    for (const operation of this.#unsynced.splice(0, batches).flat()) {
      const key = asBuffer(operation.key).toString('latin1')
      if (operation.type === 'put') this.#synced.set(key, operation.value)
      else this.#synced.delete(key)
    }
  }
}
