import { asBuffer, ByteReader, ByteWriter, compareBytes, latin1Of } from '../../core/bytes.ts'
import { checkInput } from '../../core/errors.ts'
import { allPartitions } from '../../ring/ring.ts'
import { type Dot, incarnationLength } from '../versions/version-vector.ts'

/**
 * The layout of the database. The ring position comes first, so a partition or leaf is one key range.
 * Frequently written system rows sort before the objects: an empty replica receives objects in
 * key order, and LevelDB need not compact tables that overlap no others.
 *
 *   # | number 6                                                                the last batch, see batch-chain.ts
 *   L | partition 2 | page 6                                                    changed keys, see key-log.ts
 *   V | file 6                                                                  the length and live bytes of a value file, see file-table.ts
 *   a | …                                                                       promises, see ballot-store.ts
 *   b | kind / key                                                              a record of the gossiped table
 *   o | position 8 | bucket length 2 | bucket | key                                an object
 *   v | position 8 | bucket length 2 | bucket | key | actor 14 | counter 6         a large value, or its place in a file
 *   t | time 6 | position 8 | bucket length 2 | bucket | key                       the object has a tombstone, see due-index.ts
 *   x | time 6 | position 8 | bucket length 2 | bucket | key                       the object has a value that expires
 *   z | time 6 | position 8 | bucket length 2 | bucket | key                       the object has a receipt that may show a value
 *   c | partition 2                                                             the checkpoint of a Merkle tree
 *   d | partition 2 | leaf 2                                                    a start must recount the leaf
 *   e | name                                                                    the keys and bytes of a bucket, see stored-counts.ts
 *   f | partition 2                                                             a filter of its keys, see key-filters.ts
 *   g | …                                                                       changes of those counts
 *   h | target length 1 | target | position 8 | bucket length 2 | bucket | key     a hint, see hint-row.ts
 *   i | bucket length 2 | bucket | key                                          the object has a row, see key-index.ts
 *   j | …                                                                       changed leaves, see tree-journal.ts
 *   k | …                                                                       proofs, see watermark-store.ts
 *   l | target length 1 | target | bucket length 2 | bucket | key                  the object has a hint, see hint-row.ts
 *   m | name                                                                    a record of this node
 *   n                                                                           live and dead bytes, see space-counters.ts
 *   q | id 16                                                                   a quarantined version
 *   i, p, r, u, w, y                                                               see `fenceRowKeys`
 */
const objectPrefix = 0x6f
const valuePrefix = 0x76
const metaPrefix = 0x6d
const tombstonePrefix = 0x74
const expiryPrefix = 0x78
const receiptsPrefix = 0x7a
const checkpointPrefix = 0x63
const dirtyPrefix = 0x64
const countPrefix = 0x65
const filterPrefix = 0x66
const countChangesPrefix = 0x67
export const hintPrefix = 0x68
export const indexPrefix = 0x69
const journalPrefix = 0x6a
export const hintEntryPrefix = 0x6c
export const quarantinePrefix = 0x71
const spacePrefix = 0x6e
const tablePrefix = 0x62
const chainPrefix = 0x23
const keyLogPrefix = 0x4c
const valueFilePrefix = 0x56

const positionOffset = 1
const positionLength = 8
/** The ring position ends at this offset in the key of an object's row. */
export const positionEnd = positionOffset + positionLength
const timeLength = 6
const bucketLengthOffset = positionEnd
export const bucketOffset = bucketLengthOffset + 2
const counterLength = 6
/** An incarnation, an actor epoch and a counter. */
const dotLength = incarnationLength + 2 * counterLength
const checkpointKeyLength = 3
const dirtyKeyLength = 5

/**
 * Permanent rows after the hints, the objects, the quarantine, the large values and the due indexes. LevelDB skips deleted
 * rows until it finds a live one, so a scan would otherwise read all deleted rows of the following kind.
 */
export const fenceRowKeys: readonly Buffer[] = [
  hintPrefix + 1,
  objectPrefix + 1,
  quarantinePrefix + 1,
  tombstonePrefix + 1,
  valuePrefix + 1,
  expiryPrefix + 1
].map((prefix) => Buffer.of(prefix))

/** The name of a client's key, in the forms that the ring and the database use. */
export interface ObjectKey {
  /** The name and the generation: see stored-bucket.ts. */
  readonly bucket: Uint8Array
  readonly key: Uint8Array
  /** 8 bytes, the position on the ring. */
  readonly ringPosition: Uint8Array
  /** The key of the object's row. */
  readonly row: Buffer
  /** `row` as a latin1 string, for maps. */
  readonly id: string
}

export function makeObjectKey(
  ringPosition: Uint8Array,
  bucket: Uint8Array,
  key: Uint8Array
): ObjectKey {
  const row = Buffer.allocUnsafe(bucketOffset + bucket.length + key.length)
  row[0] = objectPrefix
  row.set(ringPosition, positionOffset)
  row.writeUInt16BE(bucket.length, bucketLengthOffset)
  row.set(bucket, bucketOffset)
  row.set(key, bucketOffset + bucket.length)
  return { bucket, key, ringPosition, row, id: latin1Of(row) }
}

/** Whether the row has the prefix `kl` of the lists in `watermark-store.ts`, which hold the proofs. */
export function isProofRowKey(key: Buffer): boolean {
  return key[0] === 0x6b && key[1] === 0x6c
}

export function isValueRowKey(row: Uint8Array): boolean {
  return row[0] === valuePrefix
}

export function isObjectRowKey(row: Uint8Array): boolean {
  return row[0] === objectPrefix
}

/** Parses the key of an object's row. The result shares its memory. Errors: DecodeError. */
export function parseObjectKey(row: Uint8Array): ObjectKey {
  checkInput(isObjectRowKey(row), 'not the key of an object')
  const reader = new ByteReader(row, bucketLengthOffset)
  const bucketLength = (reader.uint8() << 8) | reader.uint8()
  const bucket = reader.bytes(bucketLength)
  const key = reader.bytes(reader.remaining)
  const bytes = asBuffer(row)
  const ringPosition = bytes.subarray(positionOffset, bucketLengthOffset)
  return { bucket, key, ringPosition, row: bytes, id: latin1Of(bytes) }
}

export function valueRowKey(key: ObjectKey, dot: Dot): Buffer {
  const writer = new ByteWriter(key.row.length + dotLength).uint8(valuePrefix)
  return writer.bytes(key.row.subarray(1)).latin1(dot.actor).uint48(dot.counter).finish()
}

/** Returns the object that a large value belongs to. */
export function parseValueRowKey(rowKey: Uint8Array): ObjectKey {
  checkInput(rowKey[0] === valuePrefix, 'not the key of a value')
  return parseObjectKey(withPrefix(objectPrefix, rowKey.subarray(0, -dotLength)))
}

/** Returns the range of an object's large values. It may include those of longer keys that start with the object's key. */
export function valuesOfKey(key: ObjectKey): RowRange {
  const from = withPrefix(valuePrefix, key.row)
  return { from, to: Buffer.concat([from, Buffer.alloc(dotLength, 0xff)]) }
}

/** The large values of a range of objects. */
export function valuesOfRange({ from, to }: RowRange): RowRange {
  // The end of the last range begins with the byte after the prefix of the objects, so the prefix is shifted and not set.
  const shifted = (row: Buffer) => withPrefix((row[0] ?? 0) + valuePrefix - objectPrefix, row)
  return { from: shifted(from), to: shifted(to) }
}

const duePrefixes = { expiry: expiryPrefix, tombstone: tombstonePrefix, receipts: receiptsPrefix }
export type DueKind = keyof typeof duePrefixes
export const dueKinds: readonly DueKind[] = ['expiry', 'tombstone', 'receipts']

/** An entry of one of the indexes that are ordered by time. */
export interface DueEntry {
  readonly kind: DueKind
  /** Whole milliseconds. */
  readonly timeMs: number
  readonly key: ObjectKey
}

export function dueRowKey({ kind, timeMs, key }: DueEntry): Buffer {
  const writer = new ByteWriter(timeLength + key.row.length).uint8(duePrefixes[kind])
  return writer.uint48(timeMs).bytes(key.row.subarray(1)).finish()
}

export function isDueRowKey(rowKey: Uint8Array): boolean {
  return dueKindOf(rowKey) !== undefined
}

function dueKindOf(rowKey: Uint8Array): DueKind | undefined {
  return dueKinds.find((kind) => rowKey[0] === duePrefixes[kind])
}

/** Parses the key of an entry in a due index. Errors: DecodeError. */
export function parseDueRowKey(rowKey: Buffer): DueEntry {
  const kind = dueKindOf(rowKey)
  checkInput(kind !== undefined && rowKey.length > timeLength, 'not the key of an index entry')
  const key = parseObjectKey(withPrefix(objectPrefix, rowKey.subarray(timeLength)))
  return { kind, timeMs: rowKey.readUIntBE(1, timeLength), key }
}

/** The entries of an index with a time in [fromMs, toMs). Without `toMs`, the range ends with the index. */
export function dueRange(kind: DueKind, fromMs = 0, toMs?: number): RowRange {
  const prefix = duePrefixes[kind]
  const to = toMs === undefined ? Buffer.of(prefix + 1) : numberedRowKey(prefix, toMs)
  return { from: numberedRowKey(prefix, fromMs), to }
}

export function checkpointRowKey(partition: number): Buffer {
  return Buffer.of(checkpointPrefix, partition >>> 8, partition & 0xff)
}

export function filterRowKey(partition: number): Buffer {
  return Buffer.of(filterPrefix, partition >>> 8, partition & 0xff)
}

export function dirtyRowKey(partition: number, leaf: number): Buffer {
  return Buffer.of(dirtyPrefix, partition >>> 8, partition & 0xff, leaf >>> 8, leaf & 0xff)
}

export function journalRowKey(number: number): Buffer {
  return numberedRowKey(journalPrefix, number)
}

export function keyLogRowKey(partition: number, page: number): Buffer {
  const writer = new ByteWriter(9).uint8(keyLogPrefix)
  return writer
    .uint8(partition >>> 8)
    .uint8(partition & 0xff)
    .uint48(page)
    .finish()
}

export function countChangesKey(number: number): Buffer {
  return numberedRowKey(countChangesPrefix, number)
}

export function valueFileRowKey(number: number): Buffer {
  return numberedRowKey(valueFilePrefix, number)
}

function numberedRowKey(prefix: number, number: number): Buffer {
  return new ByteWriter(7).uint8(prefix).uint48(number).finish()
}

/** Returns the number in a key from `journalRowKey`, `countChangesKey` or `valueFileRowKey`. */
export function numberOfRowKey(rowKey: Buffer): number {
  return rowKey.readUIntBE(1, 6)
}

export function countRowKey(name: Uint8Array): Buffer {
  return Buffer.concat([Buffer.of(countPrefix), name])
}

export function metaRowKey(name: string): Buffer {
  return Buffer.concat([Buffer.of(metaPrefix), Buffer.from(name)])
}

export function tableRowKey(id: string): Buffer {
  return Buffer.concat([Buffer.of(tablePrefix), Buffer.from(id)])
}

/** A half-open range of row keys. */
export interface RowRange {
  readonly from: Buffer
  readonly to: Buffer
}

/** All objects of a partition. `partitionCount` is a power of two. */
export function partitionRange(partition: number, partitionCount: number): RowRange {
  return positionRange(partition, partition + 1, partitionCount)
}

/** The partitions that overlap a range. */
export function partitionsIn({ from, to }: RowRange, partitions: number): number[] {
  return allPartitions({ partitions }).filter((partition) => {
    const own = partitionRange(partition, partitions)
    return compareBytes(own.from, to) < 0 && compareBytes(from, own.to) < 0
  })
}

/** The low 32 bits of the ring position in the row key that begins at `start`. */
export function hashOfRowKey(bytes: Buffer, start = 0): number {
  return bytes.readUInt32LE(start + positionOffset + 4)
}

export const objectsRange = kindRange(objectPrefix)
export const spaceRange = kindRange(spacePrefix)
export const metaRange = kindRange(metaPrefix)
export const chainRange = kindRange(chainPrefix)
export const tableRange = kindRange(tablePrefix)
export const checkpointsRange = kindRange(checkpointPrefix)
export const filtersRange = kindRange(filterPrefix)
export const countsRange = kindRange(countPrefix)
export const countChangesRange = kindRange(countChangesPrefix)
export const journalRange = kindRange(journalPrefix)
export const journalHeadKey = journalRange.from
export const keyLogRange = kindRange(keyLogPrefix)
export const valueFilesRange = kindRange(valueFilePrefix)
/** The number of the next value file. */
export const nextFileKey = metaRowKey('next-value-file')
export const dirtyRange = kindRange(dirtyPrefix)

/** Returns the first `bits` bits of the ring position, which number the object's partition or leaf. `bits` is at most 32. */
export function pieceOf(objectRow: Buffer, bits: number): number {
  const first = objectRow.readUInt32BE(positionOffset)
  // Two shifts, because JavaScript treats a shift by 32 as a shift by 0.
  return bits === 32 ? first : (first >>> 1) >>> (31 - bits)
}

/** The objects in the pieces [first, end) of a ring of `count` equal pieces. `count` is a power of two. */
export function positionRange(first: number, end: number, count: number): RowRange {
  const width = 0x1_0000_0000 / count
  return { from: boundary(first * width), to: boundary(end * width) }
}

function withPrefix(prefix: number, rowKey: Uint8Array): Buffer {
  const copy = Buffer.from(rowKey)
  copy[0] = prefix
  return copy
}

/** All rows whose keys begin with this byte. */
export function kindRange(prefix: number): RowRange {
  return { from: Buffer.of(prefix), to: Buffer.of(prefix + 1) }
}

/** Returns the least object key whose ring position begins with these 32 bits, or the end of all objects. */
function boundary(positionHigh: number): Buffer {
  if (positionHigh >= 0x1_0000_0000) return Buffer.of(objectPrefix + 1)
  return new ByteWriter(5).uint8(objectPrefix).uint32(positionHigh).finish()
}

/** Whether bit flips have made a key unparsable. */
export function isMalformed(row: Buffer): boolean {
  const kind = row[0]
  if (kind === objectPrefix) return !endsWithNames(row, positionOffset)
  if (isDueRowKey(row)) return !endsWithNames(row, 1 + timeLength)
  if (kind === hintPrefix) {
    const targetOffset = 2
    return row.length < targetOffset || !endsWithNames(row, targetOffset + row.readUInt8(1))
  }
  if (kind === indexPrefix) {
    const nameOffset = 3
    return row.length < nameOffset || row.length < nameOffset + row.readUInt16BE(1)
  }
  if (kind === checkpointPrefix) return row.length !== checkpointKeyLength
  return kind === dirtyPrefix && row.length !== dirtyKeyLength
}

/** Whether the key has room for a ring position and a bucket from `offset` on. */
function endsWithNames(row: Buffer, offset: number): boolean {
  const head = offset + positionLength + 2
  return row.length >= head && row.length >= head + row.readUInt16BE(head - 2)
}

/** The smallest key after `row`. */
export function rowAfter(row: Uint8Array): Buffer {
  return Buffer.concat([row, Buffer.of(0)])
}
