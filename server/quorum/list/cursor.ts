import { badParameter } from '../../../core/errors.ts'
import {
  acceptedKeys,
  type ClusterKeys,
  equalDigests,
  type SecretKeys
} from '../../../core/secrets.ts'
import { nameBytesOf } from '../../../storage/rows/stored-bucket.ts'

/** The listing that a cursor belongs to. `bucket` is a stored bucket. */
export interface Listing {
  readonly bucket: Uint8Array
  readonly prefix: Uint8Array
  readonly reverse: boolean
}

const tagBytes = 12

/**
 * Encodes a cursor: two tags, and the last key of a page. The first tag binds it to its listing, because it would skip
 * keys in another. The second stands for the bucket's generation, and does not reveal it.
 */
export function encodeListingCursor(keys: SecretKeys, last: Uint8Array, listing: Listing): string {
  const content = Buffer.concat([tagOf(keys, listing.bucket, listing), last])
  return Buffer.concat([tagOf(keys, content, listing), content]).toString('base64url')
}

/**
 * Returns the last key in a cursor, and whether the cursor comes from this generation of the bucket.
 *
 * Errors: `bad_parameter` for a cursor that this listing did not return.
 */
export function decodeListingCursor(keys: ClusterKeys, text: string, listing: Listing) {
  const bytes = Buffer.from(text, 'base64url')
  const content = bytes.subarray(tagBytes)
  const beginsWithTag = (part: Buffer, tagged: Uint8Array) =>
    acceptedKeys(keys).some((accepted) =>
      equalDigests(part.subarray(0, tagBytes), tagOf(accepted, tagged, listing))
    )
  if (
    content.length > tagBytes &&
    bytes.toString('base64url') === text &&
    beginsWithTag(bytes, content)
  )
    return { last: content.subarray(tagBytes), isCurrent: beginsWithTag(content, listing.bucket) }
  const message =
    'cursor does not belong to this bucket, prefix and direction: omit it to start over'
  throw badParameter('cursor', message)
}

function tagOf(
  keys: SecretKeys,
  tagged: Uint8Array,
  { bucket, prefix, reverse }: Listing
): Uint8Array {
  const name = nameBytesOf(bucket)
  const head = Buffer.alloc(9, Number(reverse))
  head.writeUInt32BE(name.length, 1)
  head.writeUInt32BE(prefix.length, 5)
  return keys.cursor(head, name, prefix, tagged).subarray(0, tagBytes)
}
