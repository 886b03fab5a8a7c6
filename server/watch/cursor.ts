import { ByteReader, ByteWriter, noBytes } from '../../core/bytes.ts'
import { AnnealError, DecodeError } from '../../core/errors.ts'
import { hash64 } from '../../core/hash.ts'
import { acceptedKeys, equalDigests, type SecretKeys } from '../../core/secrets.ts'
import {
  decodeWatermark,
  encodeWatermark,
  makeWatermark
} from '../../repair/tombstones/watermark-vector.ts'
import { bucketTypes, type Generation } from '../../storage/rows/stored-bucket.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import type { Bookmark } from './bookmarks.ts'
import type { Checkpoint } from './subscriptions.ts'

/** How far a client has followed a prefix. It has the effect of all changes within the checkpoint. */
export interface WatchCursor extends Checkpoint {
  readonly generation: Generation
  readonly era: number
  readonly bookmark: Bookmark
  /** The client still lacks the present keys after this one. Null once the first scan is complete. */
  readonly presentAfter: Buffer | null
}

/** The stream that a cursor belongs to. In any other, it would skip changes. */
interface Scope {
  readonly bucket: string
  readonly prefix: string
}

type CursorContext = Pick<CoordinatorContext, 'keys' | 'cluster' | 'watermarks'>

const checksumBytes = 8
const tagBytes = 12
/** These two limits keep a cursor under 4 KiB. A cursor that is cut to them repeats more events, but skips none. */
const entriesMax = 160
const keyBytesMax = 128

/** Encodes a cursor as base64url: a checksum, a keyed tag and its fields. The checksum tells a foreign cursor from a mistaken one. */
export function encodeWatchCursor(
  context: CursorContext,
  scope: Scope,
  cursor: WatchCursor
): string {
  const { generation, era, bookmark, timeMs, presentAfter, watermark } = cursor
  const position = presentAfter?.subarray(0, keyBytesMax) ?? noBytes
  const kept =
    watermark.size <= entriesMax
      ? watermark
      : makeWatermark([...watermark].slice(-entriesMax), watermark.archives)
  const plain = new ByteWriter()
    .varint(generation.number)
    .uint8(bucketTypes.indexOf(generation.type))
    .varint(era)
    .varint(bookmark.run)
    .varint(bookmark.count)
    .varint(Math.floor(timeMs))
    .varint(presentAfter === null ? 0 : position.length + 1)
    .bytes(position)
    .bytes(encodeWatermark(kept))
    .finish()
  const signed = Buffer.concat([tagOf(context, context.keys, scope, plain), plain])
  return Buffer.concat([checksumOf(scope, signed), signed]).toString('base64url')
}

/** Errors: `bad_parameter` unless a stream of this bucket and prefix has sent the cursor; `cursor_expired` if that was in another cluster. */
export function decodeWatchCursor(context: CursorContext, scope: Scope, text: string): WatchCursor {
  const bytes = Buffer.from(text, 'base64url')
  const [checksum, signed] = [bytes.subarray(0, checksumBytes), bytes.subarray(checksumBytes)]
  if (bytes.toString('base64url') !== text || !checksum.equals(checksumOf(scope, signed)))
    throw badCursor()
  const [tag, plain] = [signed.subarray(0, tagBytes), signed.subarray(tagBytes)]
  const isGenuine = (keys: SecretKeys) => equalDigests(tag, tagOf(context, keys, scope, plain))
  if (!acceptedKeys(context.keys).some(isGenuine)) {
    throw cursorExpired('its cursor comes from another cluster or an earlier cluster secret')
  }
  // A cluster without a secret has public keys, so even a cursor with a valid tag may be forged.
  try {
    const reader = new ByteReader(plain)
    const [number, type] = [reader.varint(), bucketTypes[reader.uint8()]]
    const era = reader.varint()
    const bookmark = { run: reader.varint(), count: reader.varint() }
    const [timeMs, length] = [reader.varint(), reader.varint()]
    if (type === undefined) throw badCursor()
    const presentAfter = length === 0 ? null : Buffer.from(reader.bytes(length - 1))
    const { archives } = context.watermarks.reports
    const watermark = decodeWatermark(reader.bytes(reader.remaining), archives)
    return { generation: { number, type }, era, bookmark, timeMs, presentAfter, watermark }
  } catch (thrown) {
    throw thrown instanceof DecodeError ? badCursor() : thrown
  }
}

function tagOf({ cluster }: CursorContext, keys: SecretKeys, scope: Scope, plain: Uint8Array) {
  const names = JSON.stringify(['watch', cluster.id, scope.bucket, scope.prefix])
  return keys.cursor(Buffer.from(names), plain).subarray(0, tagBytes)
}

function checksumOf({ bucket, prefix }: Scope, signed: Uint8Array): Uint8Array {
  return hash64(Buffer.concat([Buffer.from(JSON.stringify([bucket, prefix])), signed]))
}

function badCursor(): AnnealError {
  const message =
    'the cursor is not the id of an event of this bucket and prefix: omit it to start over'
  return new AnnealError('bad_parameter', message, { parameter: 'since' })
}

export function cursorExpired(why: string): AnnealError {
  const message = `the watch cannot continue, because ${why}: discard its state and start again without a cursor`
  return new AnnealError('cursor_expired', message)
}
