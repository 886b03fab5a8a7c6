import { uint32At } from '../../core/bytes.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import { ringPositionOf } from '../../ring/ring-position.ts'
import { makeObjectKey, type ObjectKey } from './keys.ts'
import { nameBytesOf, typeOf } from './stored-bucket.ts'

/**
 * The first 32 bits of the ring are divided into arcs of this length. An arc is the smallest partition that a cluster can
 * have, so moving a key within its arc never changes its partition.
 */
const arcLength = 2 ** 20
/** Consistent keys lie in this first part of each arc, and all other keys in the rest. */
const consistentLength = arcLength / 4

/**
 * Hashes a stored bucket and a key to their position on the ring. The partition does not depend on the generation.
 *
 * Consistent keys get leaves of their own, so that a replica can catch up on them without reading the rows of any other
 * bucket (docs/internals/consistent.md#rules).
 */
export function keyOf(bucket: Uint8Array, key: Uint8Array): ObjectKey {
  const position = ringPositionOf(nameBytesOf(bucket), key)
  const hash = uint32At(position, 0)
  const offset = hash % arcLength
  const isConsistent = typeOf({ bucket }) === 'consistent'
  const from = isConsistent ? 0 : consistentLength
  const to = isConsistent ? consistentLength : arcLength
  const moved = hash - offset + from + Math.floor((offset * (to - from)) / arcLength)
  for (let i = 0; i < 4; i++) position[i] = moved >>> (24 - 8 * i)
  return makeObjectKey(position, bucket, key)
}

/**
 * Whether consistent keys fall into a leaf, which is numbered across partitions. From 16 partitions on, such a leaf holds
 * no other keys.
 */
export function isConsistentLeaf(leaf: number, partitions: number): boolean {
  return ((leaf * 2 ** 32) / (partitions * leavesPerPartition)) % arcLength < consistentLength
}
