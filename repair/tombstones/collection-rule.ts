import type { ObjectKey } from '../../storage/rows/keys.ts'
import { typeOf } from '../../storage/rows/stored-bucket.ts'
import { isDead, keptUntilMs, type Version } from '../../storage/versions/version.ts'
import type { Dot } from '../../storage/versions/version-vector.ts'
import type { Watermarks } from './watermarks.ts'

export interface CollectionRuleOptions {
  readonly watermarks: Pick<Watermarks, 'collectable' | 'atOrBelow' | 'flush' | 'reports'>
  /** The minimum age of a collected tombstone. Safety does not depend on it. */
  readonly graceMs: number
  /** Whether a fallback may hold a write of the partition. */
  readonly mayHaveHints: (partition: number) => boolean
}

/** Whether a version may be collected, or else why it stays. `dot` is the first one that the watermark does not cover. */
export type CollectionVerdict =
  | { readonly kind: 'collectable' | 'live' | 'awaitsHints' }
  | { readonly kind: 'awaitsGrace'; readonly untilMs: number }
  | { readonly kind: 'awaitsProof'; readonly dot: Dot | undefined }

/** Decides whether a version may be collected: it is dead, its grace period has passed, and the watermark covers it. `nowMs` is the cluster's time. */
export function collectionVerdict(
  { watermarks, graceMs, mayHaveHints }: CollectionRuleOptions,
  key: ObjectKey,
  partition: number,
  version: Version,
  nowMs: number
): CollectionVerdict {
  if (!isDead(version, nowMs)) return { kind: 'live' }
  const untilMs = keptUntilMs(version, graceMs)
  if (nowMs < untilMs) return { kind: 'awaitsGrace', untilMs }
  if (!watermarks.collectable(partition, version, nowMs)) {
    const past = [...version.causalContext].map(([actor, counter]) => ({ actor, counter }))
    const dot = [version.dot, ...past].find((one) => !watermarks.atOrBelow(partition, one))
    return { kind: 'awaitsProof', dot }
  }
  // In an `lww` bucket, a dead version also beats older writes that it does not name, so the watermark says nothing about
  // them. Such a write would count as new if its hint arrived after the collection.
  if (typeOf(key) === 'lww' && mayHaveHints(partition)) return { kind: 'awaitsHints' }
  return { kind: 'collectable' }
}
