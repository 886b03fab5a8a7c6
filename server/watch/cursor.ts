import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { AnnealError, badParameter, DecodeError } from '../../core/errors.ts'
import { hash64 } from '../../core/hash.ts'
import {
  acceptedKeys,
  type ClusterKeys,
  equalDigests,
  type SecretKeys
} from '../../core/secrets.ts'
import type { IncarnationArchives } from '../../repair/tombstones/incarnation-archives.ts'
import {
  decodeWatermark,
  encodeWatermark,
  makeWatermark,
  noWatermark
} from '../../repair/tombstones/watermark-vector.ts'
import { bucketTypes, type Generation } from '../../storage/rows/stored-bucket.ts'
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
  /** The digest of what the client has of those keys beyond the target, or `noDigest`. */
  readonly digest: number
  /** Whether the client lacks the present keys after `after`, even if they have not changed. */
  readonly isFirst: boolean
}

/** The stream that a cursor belongs to. In any other, it would skip changes. */
interface Scope {
  readonly bucket: string
  readonly prefix: string
}

const checksumBytes = 8
const tagBytes = 12
/** Keeps a cursor with a key of 1 KiB under 8 KiB. A watermark that is cut to it repeats more events, but skips none. */
const entriesMax = 160

/** Returns the cursor of a client that has seen nothing of the bucket. Its bookmark precedes all that are ever issued. */
export function initialCursor(generation: Generation, era: number): WatchCursor {
  const bookmark = { run: 0, count: 0 }
  return { generation, era, bookmark, watermark: noWatermark, timeMs: 0, scan: null }
}

/**
 * Converts cursors to and from base64url text: a checksum, a keyed tag and the fields. A wrong checksum shows a mistaken
 * cursor, and a right checksum with a wrong tag shows a cursor of another cluster.
 */
export class WatchCursorCodec {
  readonly #keys: ClusterKeys
  readonly #clusterId: () => string | null
  readonly #archives: IncarnationArchives

  constructor(keys: ClusterKeys, clusterId: () => string | null, archives: IncarnationArchives) {
    this.#keys = keys
    this.#clusterId = clusterId
    this.#archives = archives
  }

  encode(scope: Scope, cursor: WatchCursor): string {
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
    const signed = Buffer.concat([this.#tagOf(this.#keys, scope, plain), plain])
    return Buffer.concat([checksumOf(scope, signed), signed]).toString('base64url')
  }

  /** Errors: `bad_parameter` unless a stream of this bucket and prefix has sent the cursor; `cursor_expired` if that was in another cluster. */
  decode(scope: Scope, text: string): WatchCursor {
    const bytes = Buffer.from(text, 'base64url')
    const checksum = bytes.subarray(0, checksumBytes)
    const signed = bytes.subarray(checksumBytes)
    if (bytes.toString('base64url') !== text || !checksum.equals(checksumOf(scope, signed)))
      throw badCursor()
    const tag = signed.subarray(0, tagBytes)
    const plain = signed.subarray(tagBytes)
    const isGenuine = (keys: SecretKeys) => equalDigests(tag, this.#tagOf(keys, scope, plain))
    if (!acceptedKeys(this.#keys).some(isGenuine)) {
      throw cursorExpired('its cursor comes from another cluster or an earlier cluster secret')
    }
    // A cluster without a secret has public keys, so even a cursor with a valid tag may be forged.
    try {
      return this.#readCursor(new ByteReader(plain))
    } catch (thrown) {
      throw thrown instanceof DecodeError ? badCursor() : thrown
    }
  }

  #readCursor(reader: ByteReader): WatchCursor {
    const number = reader.varint()
    const type = bucketTypes[reader.uint8()]
    if (type === undefined) throw badCursor()
    const era = reader.varint()
    const bookmark = { run: reader.varint(), count: reader.varint() }
    const { watermark, timeMs } = this.#readCheckpoint(reader)
    const scan = reader.remaining === 0 ? null : this.#readScan(reader)
    return { generation: { number, type }, era, bookmark, watermark, timeMs, scan }
  }

  #readScan(reader: ByteReader): Scan {
    const target = this.#readCheckpoint(reader)
    const digest = reader.varint()
    const isFirst = reader.uint8() === 1
    return { target, digest, isFirst, after: Buffer.from(reader.bytes(reader.remaining)) }
  }

  #readCheckpoint(reader: ByteReader): Checkpoint {
    const timeMs = reader.varint()
    return { watermark: decodeWatermark(reader.lengthPrefixed(), this.#archives), timeMs }
  }

  #tagOf(keys: SecretKeys, scope: Scope, plain: Uint8Array): Uint8Array {
    const names = JSON.stringify(['watch', this.#clusterId(), scope.bucket, scope.prefix])
    return keys.cursor(Buffer.from(names), plain).subarray(0, tagBytes)
  }
}

function writeCheckpoint(writer: ByteWriter, { watermark, timeMs }: Checkpoint): void {
  const kept =
    watermark.size <= entriesMax
      ? watermark
      : makeWatermark([...watermark].slice(-entriesMax), watermark.archives)
  writer.varint(Math.floor(timeMs)).lengthPrefixed(encodeWatermark(kept))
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
