/**
 * A restore that was interrupted may have left writes on a single replica. The counters of a document add up with those of
 * another backup, so a restore of another backup into its `crdt` buckets must read every replica first. Without this:
 *
 * 1. A node restores a counter of 110, and fails before another replica has it.
 * 2. The operator restores an earlier backup, whose counter is 100.
 * 3. The node returns, and the counter is 210.
 */
import { hash64 } from '../../core/hash.ts'
import type { RestoreRequest } from './restore-order.ts'

/** A restore that has begun to write documents, and has not written them all. Its digests keep the gossiped record small. */
export interface UnfinishedRestore {
  readonly backup: string
  /** The digest of the bucket that it writes to. It is empty for all buckets. */
  readonly bucket: string
  /** The digest of the bucket that it reads. It is empty if the keys keep their bucket. */
  readonly source: string
  /** The digest of the options that leave keys out. It is empty if there are none. */
  readonly part: string
  /** The cluster's time at its first write. It has not written to a generation that began later. */
  readonly sinceMs: number
}

/** A record names only this many of the latest restores. */
export const unfinishedRestoresMax = 64

export function unfinishedRestoreOf(
  backup: string,
  { bucket, into = bucket, prefix, onlyKey, ifAbsent }: RestoreRequest,
  sinceMs: number
): UnfinishedRestore {
  const isPart = Boolean(prefix || ifAbsent) || onlyKey !== undefined
  return {
    backup,
    bucket: digestOf(into),
    source: into === bucket ? '' : digestOf(bucket),
    part: isPart ? digestOf(JSON.stringify([prefix, onlyKey, ifAbsent])) : '',
    sinceMs
  }
}

/** Whether `later` writes every document that `earlier` may have written, in the same way. */
export function repeats(later: UnfinishedRestore, earlier: UnfinishedRestore): boolean {
  const covers = (field: 'bucket' | 'part') =>
    later[field] === '' || later[field] === earlier[field]
  return hasSameSource(later, earlier) && covers('bucket') && covers('part')
}

/** Whether `other` may have left counters of another backup in a bucket whose generation began at `generationMs`. */
export function mayAddCounters(
  other: UnfinishedRestore,
  restore: UnfinishedRestore,
  bucket: string,
  generationMs: number
): boolean {
  const isInBucket = other.bucket === '' || other.bucket === digestOf(bucket)
  return isInBucket && generationMs <= other.sinceMs && !hasSameSource(restore, other)
}

function hasSameSource(a: UnfinishedRestore, b: UnfinishedRestore): boolean {
  return a.backup === b.backup && a.source === b.source
}

function digestOf(text: string | undefined): string {
  return text === undefined ? '' : hash64(Buffer.from(text)).toHex()
}
