/** What a put takes over from the values that it replaces. */

import { compareByKey } from '../../core/order.ts'
import { expiryOf } from '../../storage/versions/lifetime.ts'
import type { Meta, Versions } from '../../storage/versions/version.ts'
import { type Expiry, expiryAt } from '../../storage/versions/write.ts'
import { checkMeta } from '../quorum/write/value-limits.ts'

/** Returns the expiry of the value that lives longest. */
export function keptExpiryOf(live: Versions): Expiry {
  const latestMs = Math.max(...live.map(expiryOf))
  return expiryAt(latestMs === Infinity ? 0 : latestMs)
}

/** Returns the metadata of all values. The latest one wins where they differ. Errors: `bad_parameter` if that is too much. */
export function keptMetaOf(live: Versions): Meta {
  const oldestFirst = live.toSorted((a, b) => a.timeMs - b.timeMs)
  const meta = [...new Map(oldestFirst.flatMap((version) => version.meta))].sort(compareByKey)
  checkMeta(meta)
  return meta
}
