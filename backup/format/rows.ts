import { ByteReader, type ByteWriter } from '../../core/bytes.ts'
import { tokenOf } from '../../ring/token.ts'
import { makeObjectKey, type ObjectKey } from '../../storage/rows/keys.ts'

/** A row as it travels from a replica into a pack. `object` is in the canonical encoding, with all its values. */
export interface PackedRow {
  readonly bucket: Uint8Array
  readonly key: Uint8Array
  readonly object: Uint8Array
}

/** The encoded rows of one leaf, in key order, and what they add up to. */
export interface Leaf {
  readonly leaf: number
  readonly rows: Uint8Array
  /** `LeafSums.toBytes` of the leaf. */
  readonly sum: Buffer
}

export function writeRow(
  writer: ByteWriter,
  { bucket, key }: Pick<PackedRow, 'bucket' | 'key'>,
  object: Uint8Array
): void {
  writer.lengthPrefixed(bucket).lengthPrefixed(key).lengthPrefixed(object)
}

/** Errors: DecodeError. */
export function readRows(bytes: Uint8Array): PackedRow[] {
  const reader = new ByteReader(bytes)
  const rows: PackedRow[] = []
  while (reader.remaining > 0) {
    const [bucket, key] = [reader.lengthPrefixed(), reader.lengthPrefixed()]
    rows.push({ bucket, key, object: reader.lengthPrefixed() })
  }
  return rows
}

export function keyOfRow({ bucket, key }: PackedRow): ObjectKey {
  return makeObjectKey(tokenOf(bucket, key), bucket, key)
}

export function rowCountOf({ sum }: Pick<Leaf, 'sum'>): number {
  return sum.readUInt32BE(0)
}
