/**
 * The stored forms of a value in a file. The numbers are big-endian.
 *
 *   place     file 6 | offset 4 | length 4
 *   record    CRC-32 4 | length 4 | expanded size 4 | key length 2 | key | body
 *
 * A place is the content of the value's row. The CRC covers the head, which ends with the row's key. The body is what
 * `encodeSealed` returns: a checksum over the key and the value, and the value. It is compressed as a whole, unless the expanded size is 0.
 */

import { crc32 } from 'node:zlib'
import { totalLength } from '../../core/bytes.ts'
import type { Place } from '../rows/database.ts'
import { isValueRowKey } from '../rows/keys.ts'

export interface RecordHead {
  readonly key: Buffer
  readonly length: number
  readonly expandedSize: number
}

/** A row with a large value itself is far longer. */
const placeBytes = 14
const crcBytes = 4
const keyOffset = 14

export function encodePlace({ file, offset, length }: Place): Buffer {
  const row = Buffer.allocUnsafe(placeBytes)
  row.writeUIntBE(file, 0, 6)
  row.writeUInt32BE(offset, 6)
  row.writeUInt32BE(length, 10)
  return row
}

/** Returns null unless the row exists and holds a place. */
export function placeIn(key: Buffer, row: Buffer | undefined): Place | null {
  if (row?.length !== placeBytes || !isValueRowKey(key)) return null
  return { file: row.readUIntBE(0, 6), offset: row.readUInt32BE(6), length: row.readUInt32BE(10) }
}

export function isSamePlace(a: Place | null, b: Place): boolean {
  return a?.file === b.file && a.offset === b.offset && a.length === b.length
}

/** Returns the parts of a record. Those of the body are not copied. */
export function encodeRecord(key: Buffer, body: readonly Buffer[], expandedSize = 0): Buffer[] {
  const head = Buffer.allocUnsafe(keyOffset + key.length)
  head.writeUInt32BE(head.length + totalLength(body), 4)
  head.writeUInt32BE(expandedSize, 8)
  head.writeUInt16BE(key.length, 12)
  head.set(key, keyOffset)
  head.writeUInt32BE(crc32(head.subarray(crcBytes)))
  return [head, ...body]
}

/** Returns null unless the bytes begin with an intact head. The key shares their memory. */
export function decodeHead(bytes: Buffer): RecordHead | null {
  if (bytes.length < keyOffset) return null
  const headBytes = keyOffset + bytes.readUInt16BE(12)
  const length = bytes.readUInt32BE(4)
  if (Math.min(length, bytes.length) < headBytes) return null
  if (crc32(bytes.subarray(crcBytes, headBytes)) !== bytes.readUInt32BE()) return null
  return { key: bytes.subarray(keyOffset, headBytes), length, expandedSize: bytes.readUInt32BE(8) }
}

/** Returns the head if the bytes are one whole record of this row, and otherwise null. */
export function headOfOwn(key: Buffer, record: Buffer): RecordHead | null {
  const head = decodeHead(record)
  return head?.length === record.length && head.key.equals(key) ? head : null
}

/** Returns the body of a record, without a copy. */
export function bodyOf(record: Buffer, { key }: RecordHead): Buffer {
  return record.subarray(keyOffset + key.length)
}
