import { AnnealError } from '../../../core/errors.ts'
import {
  acceptedKeys,
  type ClusterKeys,
  equalDigests,
  type SecretKeys
} from '../../../core/secrets.ts'
import { namesBucket, partitionRange, withoutNames } from '../../../storage/rows/keys.ts'

/** A position in a key scan. An empty `from` is the start of the partition. */
export interface Cursor {
  readonly partition: number
  readonly from: Buffer
}

export interface Listing {
  readonly bucket: Uint8Array
  readonly prefix: Uint8Array
}

const tagBytes = 12
const partitionBytes = 4

/**
 * Encodes a cursor: a tag, followed by the partition and the row key, whose first bytes are masked.
 *
 * The tag binds the cursor to its listing, because it would skip keys in any other. The mask hides the ring position,
 * which may be the hash of a key in another bucket. A client could otherwise test guesses of that key against it.
 */
export function encodeCursor(
  keys: SecretKeys,
  { partition, from }: Cursor,
  listing: Listing
): string {
  const plain = Buffer.concat([uint32(partition), from])
  const tag = tagOf(keys, plain, listing)
  return Buffer.concat([tag, masked(keys, tag, plain)]).toString('base64url')
}

/**
 * Removes the bucket and key from a cursor that points into another bucket. A scan may stop at such a row, and the
 * client must not learn its names.
 */
export function withoutForeignKey(cursor: Cursor, { bucket }: Listing): Cursor {
  return namesBucket(cursor.from, bucket) ? cursor : { ...cursor, from: withoutNames(cursor.from) }
}

/** Decodes a cursor. Errors: `bad_parameter` for a cursor that this listing did not return. */
export function decodeCursor(keys: ClusterKeys, text: string, listing: Listing): Cursor {
  const bytes = Buffer.from(text, 'base64url')
  if (bytes.length < tagBytes + partitionBytes || bytes.toString('base64url') !== text) {
    throw badCursor()
  }
  const tag = bytes.subarray(0, tagBytes)
  for (const accepted of acceptedKeys(keys)) {
    const plain = masked(accepted, tag, bytes.subarray(tagBytes))
    if (!equalDigests(tag, tagOf(accepted, plain, listing))) continue
    return { partition: plain.readUInt32BE(), from: plain.subarray(partitionBytes) }
  }
  throw badCursor()
}

function tagOf(keys: SecretKeys, plain: Buffer, { bucket, prefix }: Listing): Uint8Array {
  const lengths = [uint32(bucket.length), uint32(prefix.length)]
  return keys.cursor(...lengths, bucket, prefix, plain).subarray(0, tagBytes)
}

/** Masks or unmasks the first 16 bytes, which include the ring position. The rest names only the client's own keys. */
function masked(keys: SecretKeys, tag: Uint8Array, bytes: Buffer): Buffer {
  const mask = keys.cursor(uint32(0), tag)
  return Buffer.from(bytes.map((byte, index) => byte ^ (mask[index] ?? 0)))
}

/** Rejects a forged cursor that points outside the rows of its partition. */
export function checkCursor({ partition, from }: Cursor, partitions: number): void {
  if (partition >= partitions) throw badCursor()
  const range = partitionRange(partition, partitions)
  const isInside = Buffer.compare(from, range.from) >= 0 && Buffer.compare(from, range.to) < 0
  if (from.length > 0 && !isInside) throw badCursor()
}

function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4)
  bytes.writeUInt32BE(value)
  return bytes
}

function badCursor(): AnnealError {
  const message = 'cursor does not belong to this bucket and prefix: omit it to start over'
  return new AnnealError('bad_parameter', message, { parameter: 'cursor' })
}
