import { AnnealError } from '../../../core/errors.ts'
import { checksum64 } from '../../../core/hash.ts'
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

const checksumBytes = 8
const headBytes = checksumBytes + 4

/** The checksum binds a cursor to its listing. In any other listing it would skip keys. */
export function encodeCursor({ partition, from }: Cursor, { bucket, prefix }: Listing): string {
  const checksum = checksum64(uint32(bucket.length), bucket, prefix)
  return Buffer.concat([checksum, uint32(partition), from]).toString('base64url')
}

/** A scan may stop at a row of another bucket, whose name and key the client must not learn. */
export function withoutForeignKey(cursor: Cursor, { bucket }: Listing): Cursor {
  return namesBucket(cursor.from, bucket) ? cursor : { ...cursor, from: withoutNames(cursor.from) }
}

/** Errors: `bad_parameter` for a cursor that this listing did not return. */
export function decodeCursor(text: string, listing: Listing): Cursor {
  const bytes = Buffer.from(text, 'base64url')
  if (bytes.length < headBytes) throw badCursor()
  const cursor = { partition: bytes.readUInt32BE(checksumBytes), from: bytes.subarray(headBytes) }
  if (encodeCursor(cursor, listing) !== text) throw badCursor()
  return cursor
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
