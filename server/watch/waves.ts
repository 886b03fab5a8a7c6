/** Decides which keys a stream reads at once. Small values are read together, and large ones one at a time. */
import { latin1Of } from '../../core/bytes.ts'
import { valueBytesOf } from '../../storage/versions/object-codec.ts'
import { liveVersions } from '../../storage/versions/version.ts'
import type { KeyPage } from '../quorum/list/listings.ts'
import type { WatchCursor } from './cursor.ts'
import { isAfterCursor, isOwed } from './cursor-progress.ts'

export const waveKeysMax = 32
export const waveBytes = 256 * 1024

/** Returns the keys of a page that have changed since the cursor or that the client lacks, in groups that may be read together. */
export function wantedGroups(cursor: WatchCursor, { entries }: KeyPage, nowMs: number): string[][] {
  const wanted = entries.filter(({ key, versions }) => {
    const isPresent = isOwed(cursor, key) && liveVersions(versions, nowMs).length > 0
    return isPresent || isAfterCursor(cursor, versions, nowMs)
  })
  const keys = wanted.map(({ key }) => latin1Of(key))
  const hasLarge = wanted.some(({ versions }) => valueBytesOf(versions) > waveBytes)
  return hasLarge ? keys.map((key) => [key]) : [keys]
}
