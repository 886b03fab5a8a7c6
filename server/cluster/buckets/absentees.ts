import { ByteReader, ByteWriter } from '../../../core/bytes.ts'
import { compareGenerations } from '../../../storage/rows/stored-bucket.ts'
import type { GossipedTable } from '../table/gossiped-table.ts'
import type { EncodedRecord, RecordKind, Records } from '../table/records.ts'
import { bucketKind } from './bucket-kind.ts'
import { type BucketRecord, generationIn } from './bucket-record.ts'

/** A counter for each node. It is odd while the node is an absentee. */
const absenceKind: RecordKind<number> = {
  name: 'absence',
  recordsMax: 4096,
  encode: (count) => new ByteWriter().varint(count).finish(),
  decode: (bytes) => new ByteReader(bytes).varint(),
  merge: Math.max
}

export const absenteeNotice =
  '`anneal recover` went on without this node, and the members are checking its buckets. If this persists, it knows of a drop or a type that the cluster has given up: start it with an empty data directory'

/**
 * The members that were down when an operator accepted the loss of a majority. Such a node serves no key until a member
 * has found that it would end no generation. Without this:
 *
 * 1. B and C drop a bucket while A is down. Then B goes down, and C loses its disk.
 * 2. The operator recovers A and C, which acknowledge writes in the earlier generation.
 * 3. B returns, and its record drops those writes.
 */
export class Absentees {
  readonly #counts: Records<number>
  readonly #bucketRecord: (bucket: string) => BucketRecord

  constructor(table: GossipedTable, bucketRecord: (bucket: string) => BucketRecord) {
    this.#counts = table.register(absenceKind)
    this.#bucketRecord = bucketRecord
  }

  has(id: string): boolean {
    return (this.#counts.get(id) ?? 0) % 2 === 1
  }

  /** Makes the node an absentee. Returns the record, for the caller to spread. */
  add(id: string): EncodedRecord {
    const count = this.#counts.get(id) ?? 0
    return this.#counts.put(id, this.has(id) ? count : count + 1)
  }

  /** Admits an absentee again. */
  readmit(id: string): void {
    const count = this.#counts.get(id) ?? 0
    this.#counts.put(id, this.has(id) ? count + 1 : count)
  }

  /** Whether a record comes from an absentee, and could end a generation of this node. Errors: DecodeError. */
  isVoid({ kind, key, value }: EncodedRecord, sender: string): boolean {
    if (kind !== bucketKind.name || !this.has(sender)) return false
    const theirs = bucketKind.decode(value, key)
    const latest = theirs.transition?.proposal?.outcome ?? theirs
    return compareGenerations(generationIn(latest), generationIn(this.#bucketRecord(key))) > 0
  }
}
