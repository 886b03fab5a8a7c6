import { asBuffer, ByteReader, compareBytes } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import type { Dot } from '../versions/version-vector.ts'
import { incarnationLength } from '../versions/version-vector.ts'

/**
 * The layout of the database. Tokens come first, so that a partition, and within it a leaf, is one range of keys. What every
 * node writes now and then stands before the objects: a replica that is empty is given these in the order of their keys, and
 * tables that overlap with none before them LevelDB need not merge.
 *
 *   b | name                                                                    the properties of a bucket
 *   o | token 8 | bucket length 2 | bucket | key                                an object
 *   v | token 8 | bucket length 2 | bucket | key | actor 14 | counter 6         a value kept apart
 *   t | token 8 | bucket length 2 | bucket | key                                the object has a tombstone or an expiry
 *   c | partition 2                                                             the checkpoint of a hash tree
 *   d | partition 2 | leaf 2                                                    the leaf has changed since then
 *   h | target length 1 | target | token 8 | bucket length 2 | bucket | key     a hint, see hint-row.ts
 *   k | …                                                                       what is proven, see watermark-store.ts
 *   m | name                                                                    what the node knows of itself
 *   p, u                                                                        nothing: see `fenceRowKeys`
 */
const objectPrefix = 0x6f
const valuePrefix = 0x76
const metaPrefix = 0x6d
const tombstonePrefix = 0x74
const checkpointPrefix = 0x63
const dirtyPrefix = 0x64
export const hintPrefix = 0x68
const bucketPrefix = 0x62

const tokenOffset = 1
const tokenLength = 8
const bucketLengthOffset = tokenOffset + tokenLength
const bucketOffset = bucketLengthOffset + 2
const dotLength = incarnationLength + 6 + 6

/**
 * Rows that are always there: one behind all objects, one behind the index of tombstones. An iterator of LevelDB knows no end
 * and goes past deleted rows until it meets one that is there, so that a walk to the end would read all large values that were
 * deleted, each time.
 */
export const fenceRowKeys: readonly Buffer[] = [objectPrefix, tombstonePrefix].map((prefix) =>
  Buffer.of(prefix + 1)
)

/** What an object is stored and replicated under. */
export interface ObjectKey {
  readonly bucket: Uint8Array
  readonly key: Uint8Array
  /** 8 bytes, the position on the ring. */
  readonly token: Uint8Array
  /** The key of the object's row. */
  readonly row: Buffer
  /** `row` as a string of characters below 256, for maps. */
  readonly id: string
}

export function makeObjectKey(token: Uint8Array, bucket: Uint8Array, key: Uint8Array): ObjectKey {
  const row = Buffer.allocUnsafe(bucketOffset + bucket.length + key.length)
  row[0] = objectPrefix
  row.set(token, tokenOffset)
  row.writeUInt16BE(bucket.length, bucketLengthOffset)
  row.set(bucket, bucketOffset)
  row.set(key, bucketOffset + bucket.length)
  return new RowKey(bucket, key, row, token)
}

/** Of the many keys that a walk comes by, few are looked up, and hardly a token is asked for. */
class RowKey implements ObjectKey {
  readonly bucket: Uint8Array
  readonly key: Uint8Array
  readonly row: Buffer
  #token: Uint8Array | null
  #id: string | null = null

  constructor(bucket: Uint8Array, key: Uint8Array, row: Buffer, token: Uint8Array | null) {
    this.bucket = bucket
    this.key = key
    this.row = row
    this.#token = token
  }

  get token(): Uint8Array {
    this.#token ??= this.row.subarray(tokenOffset, bucketLengthOffset)
    return this.#token
  }

  get id(): string {
    this.#id ??= this.row.toString('latin1')
    return this.#id
  }
}

export function isObjectRowKey(row: Uint8Array): boolean {
  return row[0] === objectPrefix
}

/** Errors: DecodeError where `row` is no object's key. */
export function parseObjectKey(row: Uint8Array): ObjectKey {
  if (!isObjectRowKey(row)) throw new DecodeError('not the key of an object')
  const reader = new ByteReader(row, bucketLengthOffset)
  const bucket = reader.bytes(reader.uint8() * 256 + reader.uint8())
  const key = reader.bytes(reader.remaining)
  return new RowKey(bucket, key, asBuffer(row), null)
}

export function valueRowKey(key: ObjectKey, dot: Dot): Buffer {
  const length = key.row.length
  const row = Buffer.allocUnsafe(length + dotLength)
  key.row.copy(row)
  row[0] = valuePrefix
  row.write(dot.actor, length, 'latin1')
  row.writeUIntBE(dot.counter, length + dotLength - 6, 6)
  return row
}

/** The object whose value a row is, or was. Errors: DecodeError where it is none's. */
export function parseValueRowKey(rowKey: Uint8Array): ObjectKey {
  if (rowKey[0] !== valuePrefix) throw new DecodeError('not the key of a value')
  return parseObjectKey(withPrefix(objectPrefix, rowKey.subarray(0, -dotLength)))
}

/** The values of one object; those of keys that begin with its own may be among them. */
export function valuesOfKey(key: ObjectKey): RowRange {
  const from = withPrefix(valuePrefix, key.row)
  return { from, to: Buffer.concat([from, Buffer.alloc(dotLength, 0xff)]) }
}

/** The values of the objects whose rows are in the range. */
export function valuesOfRange({ from, to }: RowRange): RowRange {
  const [first, end] = [Buffer.from(from), Buffer.from(to)]
  for (const row of [first, end]) row[0] = (row[0] ?? 0) + valuePrefix - objectPrefix
  return { from: first, to: end }
}

/** Of the row that stands in the tombstone index for the object's. */
export function tombstoneRowKey(key: ObjectKey): Buffer {
  return withPrefix(tombstonePrefix, key.row)
}

/** The object that a row of the tombstone index stands for. Errors: DecodeError where it is none. */
export function parseTombstoneRowKey(rowKey: Uint8Array): ObjectKey {
  if (rowKey[0] !== tombstonePrefix) throw new DecodeError('not a key of the tombstone index')
  return parseObjectKey(withPrefix(objectPrefix, rowKey))
}

export function checkpointRowKey(partition: number): Buffer {
  return Buffer.of(checkpointPrefix, partition >>> 8, partition & 0xff)
}

export function dirtyRowKey(partition: number, leaf: number): Buffer {
  return Buffer.of(dirtyPrefix, partition >>> 8, partition & 0xff, leaf >>> 8, leaf & 0xff)
}

export function metaRowKey(name: string): Buffer {
  return Buffer.concat([Buffer.of(metaPrefix), Buffer.from(name)])
}

export function bucketRowKey(name: string): Buffer {
  return Buffer.concat([Buffer.of(bucketPrefix), Buffer.from(name)])
}

/** A half-open range of row keys. */
export interface RowRange {
  readonly from: Buffer
  readonly to: Buffer
}

/** All objects of a partition. `partitionCount` is a power of two. */
export function partitionRange(partition: number, partitionCount: number): RowRange {
  return tokenRange(objectPrefix, partition, partition + 1, partitionCount)
}

/** The partitions of which objects may be in the range. */
export function partitionsIn({ from, to }: RowRange, partitionCount: number): number[] {
  return Array.from({ length: partitionCount }, (_, partition) => partition).filter((partition) => {
    const own = partitionRange(partition, partitionCount)
    return compareBytes(own.from, to) < 0 && compareBytes(from, own.to) < 0
  })
}

/** The rows of the tombstone index for a partition. */
export function tombstoneRange(partition: number, partitionCount: number): RowRange {
  return tokenRange(tombstonePrefix, partition, partition + 1, partitionCount)
}

/** All objects of the leaves from `first` up to and without `end` of a partition; all counts are powers of two. */
export function leafRange(
  place: { readonly partition: number; readonly first: number; readonly end: number },
  partitionCount: number,
  leafCount: number
): RowRange {
  const base = place.partition * leafCount
  const slots = partitionCount * leafCount
  return tokenRange(objectPrefix, base + place.first, base + place.end, slots)
}

/**
 * 32 bits of the token, which is a hash: others than those that say where on the ring the object belongs. `start`: where in
 * `bytes` the key of the object's row begins.
 */
export function hashOfRowKey(bytes: Buffer, start = 0): number {
  return bytes.readUInt32LE(start + tokenOffset + 4)
}

export const objectsRange: RowRange = kindRange(objectPrefix)
export const bucketsRange: RowRange = kindRange(bucketPrefix)
/** All checkpoints, in the order of their partitions, and all dirty marks. */
export const checkpointsRange: RowRange = kindRange(checkpointPrefix)
export const dirtyRange: RowRange = kindRange(dirtyPrefix)

/**
 * Where an object belongs when the ring is cut into `2 ** bits` equal pieces, at most 2 ** 32: the first bits of its
 * token. Partitions are such pieces, and with more bits the leaves of all partitions.
 */
export function pieceOf(objectRow: Buffer, bits: number): number {
  const first = objectRow.readUInt32BE(tokenOffset)
  // Two shifts, because a single one by all 32 bits, which one piece asks for, would shift by none.
  return bits === 32 ? first : (first >>> 1) >>> (31 - bits)
}

/** The pieces from `first` up to and without `end`, of `count` equal ones. */
function tokenRange(prefix: number, first: number, end: number, count: number): RowRange {
  const width = 0x1_0000_0000 / count
  return { from: boundary(prefix, first * width), to: boundary(prefix, end * width) }
}

function withPrefix(prefix: number, rowKey: Uint8Array): Buffer {
  const copy = Buffer.from(rowKey)
  copy[0] = prefix
  return copy
}

function kindRange(prefix: number): RowRange {
  return { from: Buffer.of(prefix), to: Buffer.of(prefix + 1) }
}

function boundary(prefix: number, tokenHigh: number): Buffer {
  if (tokenHigh >= 0x1_0000_0000) return Buffer.of(prefix + 1)
  const row = Buffer.alloc(5)
  row[0] = prefix
  row.writeUInt32BE(tokenHigh, 1)
  return row
}

/** Whether nothing here writes such a key, nor could read it: bits of it have flipped. Most flips cannot be told from it. */
export function isMalformed(row: Buffer): boolean {
  const kind = row[0]
  if (kind === objectPrefix || kind === tombstonePrefix) return !endsWithNames(row, tokenOffset)
  if (kind === hintPrefix) return row.length < 2 || !endsWithNames(row, 2 + row.readUInt8(1))
  if (kind === checkpointPrefix) return row.length !== checkpointLength
  return kind === dirtyPrefix && row.length !== dirtyLength
}

const checkpointLength = 3
const dirtyLength = 5

/** Whether token, bucket and key can be from there on. */
function endsWithNames(row: Buffer, offset: number): boolean {
  const head = offset + tokenLength + 2
  return row.length >= head && row.length >= head + row.readUInt16BE(head - 2)
}

/** Whether rows of data, which may be large, go with the operation: a tombstone takes the place of a value. */
export function isDeletion(type: 'put' | 'del', key: Buffer): boolean {
  const [kind] = key
  if (kind === tombstonePrefix) return true
  return type === 'del' && (kind === objectPrefix || kind === valuePrefix || kind === hintPrefix)
}

/** The smallest key after `row`: where a walk resumes. */
export function rowAfter(row: Uint8Array): Buffer {
  return Buffer.concat([row, Buffer.of(0)])
}
