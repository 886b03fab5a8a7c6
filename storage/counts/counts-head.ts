import { ByteReader, ByteWriter } from '../../core/bytes.ts'

const recordNumberBytes = 6
const bytesPerPartition = 5

/**
 * The row that says which records and cells of the counts are valid.
 *
 *   the number of the first record 6 | for each partition: scan id 4 | in doubt 1
 */
export class CountsHead {
  /** The number of the oldest record that has not been folded into the rows. */
  firstRecord = 0
  /** For each partition, the id of the scan on which its counts are based. A new id voids all its former cells at once. */
  readonly scanIds: Uint32Array
  /** The partitions whose rows may have changed without being counted. */
  readonly doubted = new Set<number>()
  /** The next batch must write the head. */
  isChanged = true

  constructor(partitions: number) {
    this.scanIds = new Uint32Array(partitions)
  }

  /** Adopts the stored head. Returns false if it is missing, or was written for another number of partitions. */
  restore(content: Buffer | null): boolean {
    if (content?.length !== recordNumberBytes + bytesPerPartition * this.scanIds.length)
      return false
    const reader = new ByteReader(content)
    this.firstRecord = reader.uint48()
    for (const partition of this.scanIds.keys()) {
      this.scanIds[partition] = reader.uint32()
      if (reader.uint8() === 1) this.doubted.add(partition)
    }
    this.isChanged = false
    return true
  }

  encode(): Buffer {
    const writer = new ByteWriter().uint48(this.firstRecord)
    for (const [partition, scanId] of this.scanIds.entries())
      writer.uint32(scanId).uint8(this.doubted.has(partition) ? 1 : 0)
    return writer.finish()
  }
}
