/** What the client of a cursor already has, and how the cursor moves. */

import { assert } from '../../core/assert.ts'
import { hash64 } from '../../core/hash.ts'
import { isAtOrBelow, joinWatermarks } from '../../repair/tombstones/watermark-vector.ts'
import { liveVersions, type Versions } from '../../storage/versions/version.ts'
import type { WatchCursor } from './cursor.ts'
import type { Checkpoint } from './subscriptions.ts'

/** Stands for the digest of a scan that no longer knows what its client has. No real digest is this large. */
export const noDigest = 2 ** 48

/** Whether the key is among the present keys that the client still lacks. */
export function isOwed({ scan }: WatchCursor, key: Buffer): boolean {
  return scan?.isFirst === true && key.compare(scan.after) > 0
}

/**
 * Whether the versions have a change that the client may lack. An expired value keeps its dot, so the time of the cursor
 * decides whether the client knows of the expiry.
 */
export function isAfterCursor(
  { watermark, timeMs }: Checkpoint,
  versions: Versions,
  nowMs: number
): boolean {
  return versions.some(
    (version) =>
      !isAtOrBelow(watermark, version.dot) ||
      (version.expiresAtMs > timeMs && (version.tombstone || version.expiresAtMs <= nowMs))
  )
}

/** Moves the cursor to a checkpoint that holds for all keys, which ends its scan. */
export function advanceCursor(cursor: WatchCursor, reached: Checkpoint): WatchCursor {
  const watermark = joinWatermarks(cursor.watermark, reached.watermark)
  return { ...cursor, watermark, timeMs: Math.max(cursor.timeMs, reached.timeMs), scan: null }
}

/** Moves the cursor's scan past a key. `versions` are those that the stream has read for the client, if any. */
export function passKey(cursor: WatchCursor, key: Buffer, versions: Versions): WatchCursor {
  const { scan } = cursor
  assert(scan !== null, 'only a scan passes keys')
  if (scan.digest === noDigest) return { ...cursor, scan: { ...scan, after: key } }
  const digest = addToDigest(scan.digest, scan.target, { key, versions }, scan.target.timeMs)
  return { ...cursor, scan: { ...scan, after: key, digest } }
}

/**
 * Gives up the scan's digest before a stream sends a change of a key that the scan has passed. Otherwise the scan passes a
 * deleted key, the client gets a new value and disconnects, the key is deleted again, and the resume finds the same digest.
 */
export function dropDigestIfPassed(cursor: WatchCursor, key: Buffer): WatchCursor {
  const { scan } = cursor
  if (scan === null || key.compare(scan.after) > 0) return cursor
  return { ...cursor, scan: { ...scan, digest: noDigest } }
}

/** Adds the values that a key has at `atMs` to a digest of 48 bits, if the key has changed after the checkpoint. */
export function addToDigest(
  digest: number,
  checkpoint: Checkpoint,
  { key, versions }: { readonly key: Buffer; readonly versions: Versions },
  atMs: number
): number {
  if (!isAfterCursor(checkpoint, versions, atMs)) return digest
  const dots = liveVersions(versions, atMs).map(({ dot }) => [dot.actor, dot.counter])
  return Buffer.from(hash64(Buffer.from(JSON.stringify([digest, dots])), key)).readUIntBE(0, 6)
}

/**
 * Moves the cursor's time back before the expiry of the values that a stream is about to send. A node with a faster clock
 * may have moved it past that expiry, and the client would then never be told of it.
 */
export function stayBeforeExpiry(
  cursor: WatchCursor,
  versions: Versions,
  nowMs: number
): WatchCursor {
  const expiries = liveVersions(versions, nowMs).map(({ expiresAtMs }) => expiresAtMs)
  const passed = expiries.filter((atMs) => atMs > nowMs && atMs <= cursor.timeMs)
  return passed.length === 0 ? cursor : { ...cursor, timeMs: Math.min(...passed) - 1 }
}
