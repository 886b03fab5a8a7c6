import { ringPositionOf } from '../../ring/ring-position.ts'
import { makeObjectKey, type ObjectKey } from '../../storage/rows/keys.ts'
import { nameBytesOf } from '../../storage/rows/stored-bucket.ts'

/** Hashes a stored bucket and a key to their position on the ring, which does not depend on the generation. */
export function keyOf(bucket: Uint8Array, key: Uint8Array): ObjectKey {
  return makeObjectKey(ringPositionOf(nameBytesOf(bucket), key), bucket, key)
}
