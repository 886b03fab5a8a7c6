/** What the client of a cursor already has, and how the cursor moves. */

import { isAtOrBelow, joinWatermarks } from '../../repair/tombstones/watermark-vector.ts'
import { liveVersions, type Versions } from '../../storage/versions/version.ts'
import type { WatchCursor } from './cursor.ts'
import type { Checkpoint } from './subscriptions.ts'

/** Whether the key is among the present keys that the client still lacks. */
export function isOwed({ presentAfter }: WatchCursor, key: Buffer): boolean {
  return presentAfter !== null && key.compare(presentAfter) > 0
}

/**
 * Whether the versions have a change that the client may lack. An expired value keeps its dot, so the time of the cursor
 * decides whether the client knows of the expiry.
 */
export function isAfterCursor(
  { watermark, timeMs }: WatchCursor,
  versions: Versions,
  nowMs: number
): boolean {
  return versions.some(
    (version) =>
      !isAtOrBelow(watermark, version.dot) ||
      (version.expiresAtMs > timeMs && (version.tombstone || version.expiresAtMs <= nowMs))
  )
}

export function advanceCursor(
  cursor: WatchCursor,
  reached: Checkpoint,
  presentAfter: Buffer | null
): WatchCursor {
  const watermark = joinWatermarks(cursor.watermark, reached.watermark)
  return { ...cursor, watermark, timeMs: Math.max(cursor.timeMs, reached.timeMs), presentAfter }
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
