import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { AnnealError, badParameter, DecodeError } from '../../core/errors.ts'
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
  readonly scan: Scan | null
}

/** A scan that is under way. Any stream can finish it. */
export interface Scan {
  /** The client has the changes within this checkpoint for all keys up to `after`, which is empty at first. */
  readonly target: Checkpoint
  readonly after: Buffer
  /** The digest of what the client has of those keys beyond the target. */
  readonly digest: number
  /** Whether the client lacks the present keys after `after`, even if they have not changed. */
  readonly isFirst: boolean
}

/** The stream that a cursor belongs to. In any other, it would skip changes. */
interface Scope {
  readonly bucket: string
  readonly prefix: string
}

type CursorContext = Pick<CoordinatorContext, 'keys' | 'cluster' | 'watermarks'>

const checksumBytes = 8
const tagBytes = 12
/** Keeps a cursor with a key of 1 KiB under 8 KiB. A watermark that is cut to it repeats more events, but skips none. */
const entriesMax = 160

/** Encodes a cursor as base64url: a checksum, a keyed tag and its fields. The checksum tells a foreign cursor from a mistaken one. */
export function encodeWatchCursor(
  context: CursorContext,
  scope: Scope,
  cursor: WatchCursor
): string {
  const { generation, era, bookmark, scan } = cursor
  const writer = new ByteWriter()
    .varint(generation.number)
    .uint8(bucketTypes.indexOf(generation.type))
    .varint(era)
    .varint(bookmark.run)
    .varint(bookmark.count)
  writeCheckpoint(writer, cursor)
  if (scan !== null) {
    writeCheckpoint(writer, scan.target)
    writer.varint(scan.digest).uint8(Number(scan.isFirst)).bytes(scan.after)
  }
  const plain = writer.finish()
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
    if (type === undefined) throw badCursor()
    const checkpoint = readCheckpoint(context, reader)
    const scan =
      reader.remaining === 0
        ? null
        : {
            target: readCheckpoint(context, reader),
            digest: reader.varint(),
            isFirst: reader.uint8() === 1,
            after: Buffer.from(reader.bytes(reader.remaining))
          }
    return { generation: { number, type }, era, bookmark, ...checkpoint, scan }
  } catch (thrown) {
    throw thrown instanceof DecodeError ? badCursor() : thrown
  }
}

function writeCheckpoint(writer: ByteWriter, { watermark, timeMs }: Checkpoint): void {
  const kept =
    watermark.size <= entriesMax
      ? watermark
      : makeWatermark([...watermark].slice(-entriesMax), watermark.archives)
  writer.varint(Math.floor(timeMs)).lengthPrefixed(encodeWatermark(kept))
}

function readCheckpoint({ watermarks }: CursorContext, reader: ByteReader): Checkpoint {
  const timeMs = reader.varint()
  const watermark = decodeWatermark(reader.lengthPrefixed(), watermarks.reports.archives)
  return { watermark, timeMs }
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
  return badParameter('since', message)
}

export function cursorExpired(why: string): AnnealError {
  const message = `the watch cannot continue, because ${why}: discard its state and start again without a cursor`
  return new AnnealError('cursor_expired', message)
}
