import { AnnealError } from '../../../core/errors.ts'
import {
  acceptedKeys,
  type ClusterKeys,
  equalDigests,
  type SecretKeys
} from '../../../core/secrets.ts'

/** The listing that a cursor belongs to. `bucket` is the name, so a cursor outlives the bucket's generation. */
export interface Listing {
  readonly bucket: Uint8Array
  readonly prefix: Uint8Array
  readonly reverse: boolean
}

const tagBytes = 12

/** Encodes a cursor: a tag, and the last key of a page. The tag binds it to its listing, because it would skip keys in another. */
export function encodeListingCursor(keys: SecretKeys, last: Uint8Array, listing: Listing): string {
  return Buffer.concat([tagOf(keys, last, listing), last]).toString('base64url')
}

/** Returns the last key in a cursor. Errors: `bad_parameter` for a cursor that this listing did not return. */
export function decodeListingCursor(keys: ClusterKeys, text: string, listing: Listing): Buffer {
  const bytes = Buffer.from(text, 'base64url')
  const [tag, last] = [bytes.subarray(0, tagBytes), bytes.subarray(tagBytes)]
  const isOwn = (accepted: SecretKeys) => equalDigests(tag, tagOf(accepted, last, listing))
  if (last.length > 0 && bytes.toString('base64url') === text && acceptedKeys(keys).some(isOwn))
    return last
  const message =
    'cursor does not belong to this bucket, prefix and direction: omit it to start over'
  throw new AnnealError('bad_parameter', message, { parameter: 'cursor' })
}

function tagOf(
  keys: SecretKeys,
  last: Uint8Array,
  { bucket, prefix, reverse }: Listing
): Uint8Array {
  const head = Buffer.alloc(9, Number(reverse))
  head.writeUInt32BE(bucket.length, 1)
  head.writeUInt32BE(prefix.length, 5)
  return keys.cursor(head, bucket, prefix, last).subarray(0, tagBytes)
}
