import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { checkInput } from '../../core/errors.ts'
import { chunkedBytesMax } from '../../core/limits.ts'
import { leafBytes } from '../../storage/merkle/leaf-sums.ts'
import { compress, decompress } from './compression.ts'

/** Some leaves of one partition. A replica compresses them, and they usually go into a pack as they arrive. */
export interface Block {
  readonly leaves: readonly number[]
  /** The sum of each leaf's rows, encoded by `LeafSums.toBytes`. The row counts tell where a leaf ends. */
  readonly sums: Buffer
  /** The rows of all the leaves, compressed. */
  readonly frame: Uint8Array
}

export interface Leaf {
  readonly leaf: number
  readonly sum: Buffer
  /** In key order. */
  readonly rows: readonly PackedRow[]
}

/** One row of a block. `object` is in the canonical encoding, with all its values. */
export interface PackedRow {
  readonly bucket: Uint8Array
  readonly key: Uint8Array
  readonly object: Uint8Array
}

/**
 * The most rows in a block, which always ends with a whole leaf. With 8 partitions, a leaf has this many rows at two
 * billion keys.
 */
export const blockRowsMax = 2 ** 18

export function writeRow(
  writer: ByteWriter,
  { bucket, key }: Pick<PackedRow, 'bucket' | 'key'>,
  object: Uint8Array
): void {
  writer.lengthPrefixed(bucket).lengthPrefixed(key).lengthPrefixed(object)
}

export async function blockOf(leaves: readonly Leaf[]): Promise<Block> {
  const writer = new ByteWriter()
  for (const { rows } of leaves) for (const row of rows) writeRow(writer, row, row.object)
  return {
    leaves: leaves.map(({ leaf }) => leaf),
    sums: Buffer.concat(leaves.map(({ sum }) => sum)),
    frame: await compress(writer.finish())
  }
}

/** Decompresses a block and splits it into its leaves. Errors: DecodeError. */
export async function leavesIn({ leaves, sums, frame }: Block): Promise<Leaf[]> {
  checkInput(rowCountOf({ leaves, sums }) <= blockRowsMax, 'a block has too many rows')
  const reader = new ByteReader(await decompress(frame, chunkedBytesMax))
  const found = leaves.map((leaf, position) => {
    const rows: PackedRow[] = []
    for (let left = rowCountAt(sums, position); left > 0; left--) {
      const [bucket, key] = [reader.lengthPrefixed(), reader.lengthPrefixed()]
      rows.push({ bucket, key, object: reader.lengthPrefixed() })
    }
    return { leaf, rows, sum: sums.subarray(position * leafBytes, (position + 1) * leafBytes) }
  })
  reader.finish()
  return found
}

export function rowCountAt(sums: Buffer, position: number): number {
  return sums.readUInt32BE(position * leafBytes)
}

export function rowCountOf({ leaves, sums }: Pick<Block, 'leaves' | 'sums'>): number {
  return leaves.reduce((count, _, position) => count + rowCountAt(sums, position), 0)
}
