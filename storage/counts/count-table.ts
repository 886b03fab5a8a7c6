import { ByteReader, ByteWriter, latin1Of, noBytes } from '../../core/bytes.ts'

/** Live keys and the bytes of their values, or a change of both. */
export interface Count {
  keys: number
  /** How many of the keys have an expiry. */
  expiring: number
  bytes: number
}

export const noCount: Readonly<Count> = { keys: 0, expiring: 0, bytes: 0 }

export function addCount(sum: Count, { keys, expiring, bytes }: Count, sign = 1): Count {
  sum.keys += sign * keys
  sum.expiring += sign * expiring
  sum.bytes += sign * bytes
  return sum
}

/** Adds a count to the sum of its key. */
export function addToSums<Key>(sums: Map<Key, Count>, key: Key, count: Count): void {
  sums.set(key, addCount(sums.get(key) ?? { ...noCount }, count))
}

export function isZeroCount({ keys, expiring, bytes }: Count): boolean {
  return keys === 0 && expiring === 0 && bytes === 0
}

/** The count of one stored bucket in one partition. It is void unless `scanId` is the partition's current one. */
export interface Cell extends Count {
  readonly scanId: number
}

/**
 * Counts by stored bucket and partition. It is the content of a bucket's row, and of a record of changes:
 *
 *   (bucket | number of cells | (partition | scan id 4 | keys | expiring | bytes)*)*        the last three are zigzag varints
 */
export class CountTable {
  /** By the stored bucket as Latin-1, then by partition. */
  readonly buckets = new Map<string, Map<number, Cell>>()
  cellCount = 0

  /** Adds to a cell, or replaces one that has another scan id. */
  add(bucket: string, partition: number, change: Cell): void {
    const cells = this.buckets.getOrInsertComputed(bucket, () => new Map())
    const cell = cells.get(partition)
    if (cell === undefined) this.cellCount++
    if (cell?.scanId !== change.scanId) cells.set(partition, { ...change })
    else addCount(cell, change)
  }

  /** Adds the cells that are not void. `scanIds` has the current scan id of each partition. */
  addBuckets(buckets: Iterable<[string, ReadonlyMap<number, Cell>]>, scanIds: Uint32Array): this {
    for (const [bucket, cells] of buckets) {
      for (const [partition, cell] of cells) {
        if (cell.scanId === scanIds[partition]) this.add(bucket, partition, cell)
      }
    }
    return this
  }

  /** Omits the cells that are zero, so a table without counts has no bytes. */
  encode(): Buffer {
    const writer = new ByteWriter(64 + 12 * this.cellCount)
    for (const [bucket, all] of this.buckets) {
      const cells = [...all].filter(([, cell]) => !isZeroCount(cell))
      if (cells.length === 0) continue
      writer.varint(bucket.length).latin1(bucket).varint(cells.length)
      for (const [partition, { scanId, keys, expiring, bytes }] of cells) {
        writer.varint(partition).uint32(scanId)
        for (const figure of [keys, expiring, bytes]) writer.varint(zigzag(figure))
      }
    }
    return writer.finish()
  }

  /**
   * The content of a damaged row is null, and counts as empty. `BucketCounts.check` then finds the partitions that it had
   * counts for. Errors: DecodeError.
   */
  static decode(content: Uint8Array | null): CountTable {
    const table = new CountTable()
    const reader = new ByteReader(content ?? noBytes)
    const figure = () => unzigzag(reader.varint())
    while (reader.remaining > 0) {
      const bucket = latin1Of(reader.lengthPrefixed())
      for (let left = reader.varint(); left > 0; left--) {
        const partition = reader.varint()
        const scanId = reader.uint32()
        table.add(bucket, partition, {
          scanId,
          keys: figure(),
          expiring: figure(),
          bytes: figure()
        })
      }
    }
    return table
  }
}

function zigzag(value: number): number {
  return value < 0 ? -2 * value - 1 : 2 * value
}

function unzigzag(value: number): number {
  return value % 2 === 1 ? -(value + 1) / 2 : value / 2
}
