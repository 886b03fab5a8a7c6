/** A stamp fixes the version of a forwarded write before any node stores it (docs/decisions/0094-stamped-writes.md). */

import { assert } from '../../../core/assert.ts'
import { isAtOrBelow } from '../../../repair/tombstones/watermark-vector.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { modeOf } from '../../../storage/rows/stored-bucket.ts'
import { stampWrite } from '../../../storage/versions/apply-write.ts'
import { isKnown } from '../../../storage/versions/merge.ts'
import type { WriteStamp } from '../../../storage/versions/stamp.ts'
import { contextOf, type Versions } from '../../../storage/versions/version.ts'
import { covers } from '../../../storage/versions/version-vector.ts'
import { withoutStamp } from '../../../storage/versions/write.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { KeyWrite, WriteResult } from './key-write.ts'
import { routeWrite } from './route-write.ts'
import { rulesAtStart } from './rules-at-start.ts'

/** Whether several coordinators may get this step of a write: it stores nothing, or always the same version. */
export function isRepeatable(write: KeyWrite): boolean {
  return write.onlyStamp === true || write.change.kind === 'stamped'
}

/** Stamps a write whose row is loaded. This node's reports stay below the stamp for as long as the write may arrive. */
export function issueStamp(context: CoordinatorContext, write: KeyWrite): WriteResult {
  const { store, remoteHints, deadlines, selfId } = context
  const { key, timeoutMs } = write
  const change = withoutStamp(write.change)
  assert(change.kind !== 'patch', 'a patch is never stamped')
  // This throws if the quorum is out of reach. Such a write gets no stamp.
  routeWrite(context, write)
  const rules = rulesAtStart(context, write)
  const { result } = store.mutate(key, (row) => ({
    next: null,
    result: stampWrite(key, row, change, store.dotGenerator, rules)
  }))
  const { dot, contentHash, expiresAtMs } = result.version
  remoteHints.beginWrite(
    dot,
    deadlines.deadline(() => remoteHints.endWrite(dot), timeoutMs)
  )
  const counts = { answered: 0, asked: 0, hinted: 0 }
  return { ...result, ...counts, contentHash, expiresAtMs, coordinator: selfId, versions: null }
}

/**
 * Whether a row may store a stamped write. Once a report covers the stamp, a proof may have passed it: an earlier attempt
 * may be deleted and collected, and this one would bring the value back.
 */
export function mayStoreStamped(
  context: CoordinatorContext,
  key: ObjectKey,
  held: Versions,
  stamp: WriteStamp
): boolean {
  const { reports } = context.watermarks
  const reported = reports.vectorAt(reports.table, context.partitionOf(key))
  const known = contextOf(held)
  return (
    stamp.unseen.every((dot) => covers(known, dot)) &&
    stamp.versions.every(
      (one) => !isAtOrBelow(reported, one.dot) || isKnown(held, one, modeOf(key))
    )
  )
}
