import { ByteWriter, varintRoom } from '../core/bytes.ts'
import { hash64 } from '../core/hash.ts'

/** At most 16 bits, so that partition and leaf fit into the first 32 bits of a ring position. */
export const partitionsMax = 65536

/** Returns a key's position on the ring: 64 bits of BLAKE3 over the length-prefixed bucket and key. */
export function ringPositionOf(bucket: Uint8Array, key: Uint8Array): Buffer {
  const writer = new ByteWriter(2 * varintRoom + bucket.length + key.length)
  return Buffer.from(hash64(writer.lengthPrefixed(bucket).lengthPrefixed(key).finish()))
}

/** Returns the top bits of the ring position. `partitionCount` is a power of two. */
export function partitionOf(ringPosition: Uint8Array, partitionCount: number): number {
  // Two shifts, because one partition needs a shift by 32, which JavaScript treats as 0.
  return (firstBits(ringPosition) >>> Math.clz32(partitionCount)) >>> 1
}

/** Returns the bits that follow the partition's. Both counts are powers of two. */
export function leafOf(
  ringPosition: Uint8Array,
  partitionCount: number,
  leafCount: number
): number {
  const leafBits = 31 - Math.clz32(leafCount)
  const shift = Math.clz32(partitionCount) + 1 - leafBits
  return (firstBits(ringPosition) >>> shift) & (leafCount - 1)
}

function firstBits(ringPosition: Uint8Array): number {
  const high = ((ringPosition[0] ?? 0) << 8) | (ringPosition[1] ?? 0)
  const low = ((ringPosition[2] ?? 0) << 8) | (ringPosition[3] ?? 0)
  return ((high << 16) | low) >>> 0
}
