import { ringPositionOf } from '../../ring/ring-position.ts'
import { makeObjectKey, type ObjectKey } from '../../storage/rows/keys.ts'

/** Hashes a bucket and key to their position on the ring and in the store. */
export function keyOf(bucket: Uint8Array, key: Uint8Array): ObjectKey {
  return makeObjectKey(ringPositionOf(bucket, key), bucket, key)
}
