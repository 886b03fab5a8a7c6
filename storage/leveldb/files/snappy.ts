import { ByteReader } from '../../../core/bytes.ts'

const kinds = { literal: 0, nearCopy: 1, copy: 2 }
/** A larger value in the tag of a literal counts the bytes that hold its length. */
const inlineLengthMax = 59

/** Uncompresses a block that has passed its checksum. Snappy's format_description.txt describes the format. */
export function uncompressSnappy(block: Buffer): Buffer {
  const input = new ByteReader(block)
  const littleEndian = (bytes: number) => input.bytes(bytes).readUIntLE(0, bytes)
  const output = Buffer.alloc(input.varint())
  let at = 0
  // The source may overlap the target, and then repeats.
  const copy = (length: number, distance: number) => {
    for (const end = at + length; at < end; at++) output[at] = output.readUInt8(at - distance)
  }
  while (input.remaining > 0) {
    const tag = input.uint8()
    const [kind, value] = [tag & 3, tag >> 2]
    if (kind === kinds.literal) {
      const length = 1 + (value <= inlineLengthMax ? value : littleEndian(value - inlineLengthMax))
      at += input.bytes(length).copy(output, at)
    } else if (kind === kinds.nearCopy) copy(4 + (value & 7), ((value >> 3) << 8) | input.uint8())
    else copy(1 + value, littleEndian(kind === kinds.copy ? 2 : 4))
  }
  return output
}
