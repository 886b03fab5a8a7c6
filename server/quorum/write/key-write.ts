import type { QuorumSpec } from '../../../ring/replication.ts'
import type { Confirmation } from '../../../storage/documents/apply-patches.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import type { AppliedWrite } from '../../../storage/versions/apply-write.ts'
import type { WriteStamp } from '../../../storage/versions/stamp.ts'
import type { Versions } from '../../../storage/versions/version.ts'
import type { Write } from '../../../storage/versions/write.ts'
import { kindOfWrite } from '../../../storage/versions/write-kind.ts'
import type { RequestRecord } from '../../process/request-record.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { ReplicaCounts } from '../quorum.ts'

/** The options of a write, with all defaults applied. */
export interface WriteTerms {
  readonly w: QuorumSpec
  /** The region that `local_quorum` refers to, if it is not this node's. */
  readonly localRegion?: string | undefined
  /** Whether fallbacks may count for replicas that are down. */
  readonly sloppy: boolean
  readonly returnObject: boolean
}

/** A write of one key, from its entry until its replication. */
export interface KeyWrite {
  readonly key: ObjectKey
  /** The new value or tombstone, and the versions that it supersedes. */
  readonly change: Write
  readonly terms: WriteTerms
  readonly request: RequestRecord
  /** The monotonic time at which the caller was last known to be waiting. */
  readonly wantedMs: number
  /** The result of `confirmDocument`, for a patch on a replica. */
  readonly confirmation?: Confirmation | null
}

/** The causal context that the client gets for its write. */
type WriterContext = Pick<AppliedWrite, 'context' | 'headsOnly' | 'contextTimeMs'>

/** What a coordinator reports of a write that has its quorum. `DataService` encodes it for the client. */
export interface WriteResult extends ReplicaCounts, WriterContext {
  /** The write has settled for less than its quorum. */
  readonly isMinority: boolean
  readonly contentHash: Uint8Array
  readonly expiresAtMs: number
  readonly coordinator: string
  /** The merged object, if `returnObject` was set. */
  readonly versions: Versions | null
}

/** A stamp, and the context for the client. Only the replica that has stamped a write knows what it supersedes. */
export interface StampedResult extends WriterContext {
  readonly stamp: WriteStamp
}

/** A `replica` stores the write in its row. A `fallback` is no replica of the key, and keeps the write as hints. */
export type CoordinatorRole = 'replica' | 'fallback'

export function roleFor(
  { replicasOf, selfId }: CoordinatorContext,
  key: ObjectKey
): CoordinatorRole {
  return replicasOf(key).includes(selfId) ? 'replica' : 'fallback'
}

/**
 * Whether this node's free space and standing permit it to coordinate the write. A replica that is not filled yet
 * coordinates nothing. A replica that is behind may hold deleted versions, so it must not return its object, or join it
 * for a patch. A fallback writes a patch as a delta, which needs no row.
 */
export function mayCoordinate(
  { health, selfId, standings, partitionOf }: CoordinatorContext,
  { key, change, terms }: KeyWrite
): boolean {
  if (!health.accepts(selfId, kindOfWrite(change)) || !standings.may('coordinate', key))
    return false
  if (change.kind === 'patch' && standings.standingOf(partitionOf(key)) === 'outside') return true
  return !terms.returnObject || standings.may('serve', key)
}
