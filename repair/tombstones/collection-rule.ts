import type { ObjectKey } from '../../storage/rows/keys.ts'
import { typeOf } from '../../storage/rows/stored-bucket.ts'
import { deadSinceMs, isLive, type Version } from '../../storage/versions/version.ts'
import type { CollectionWait } from './due-backlog.ts'
import type { Watermarks } from './watermarks.ts'

export interface CollectionRuleOptions {
  readonly watermarks: Pick<Watermarks, 'collectable' | 'atOrBelow' | 'flush' | 'reports'>
  /** The minimum age of a collected tombstone. Safety does not depend on it. */
  readonly graceMs: number
  /** Whether a fallback may hold a write of the partition. */
  readonly mayHaveHints: (partition: number) => boolean
}

interface Candidate {
  readonly key: ObjectKey
  readonly partition: number
  readonly version: Version
  /** The cluster's time. */
  readonly nowMs: number
}

/**
 * Decides whether a version may be collected: it is dead, its grace period has passed, and the watermark covers it.
 * If a dead version has to stay, this adds the event that it waits for to `wait`.
 */
export function mayCollect(
  { watermarks, graceMs, mayHaveHints }: CollectionRuleOptions,
  { key, partition, version, nowMs }: Candidate,
  wait: CollectionWait
): boolean {
  if (isLive(version, nowMs)) return false
  const dueMs = deadSinceMs(version) + graceMs
  if (nowMs < dueMs) {
    wait.untilMs = Math.min(wait.untilMs, dueMs)
    return false
  }
  if (!watermarks.collectable(partition, version, nowMs)) {
    watermarks.reports.noteOrphans(version)
    const past = [...version.causalContext].map(([actor, counter]) => ({ actor, counter }))
    const unproven = [version.dot, ...past].find((dot) => !watermarks.atOrBelow(partition, dot))
    if (unproven !== undefined) wait.awaitDot(unproven)
    return false
  }
  // In an `lww` bucket, a dead version also beats older writes that it does not name, so the watermark says nothing about
  // them. Such a write would count as new if its hint arrived after the collection.
  wait.awaitsHints = typeOf(key) === 'lww' && mayHaveHints(partition)
  return !wait.awaitsHints
}
