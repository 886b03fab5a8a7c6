import type { Trace } from '../../../core/trace.ts'
import type { QuorumSpec } from '../../../ring/replication.ts'
import type { Confirmation } from '../../../storage/documents/apply-patches.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import type { AppliedWrite } from '../../../storage/versions/apply-write.ts'
import type { WriteStamp } from '../../../storage/versions/stamp.ts'
import type { Versions } from '../../../storage/versions/version.ts'
import type { Write } from '../../../storage/versions/write.ts'
import type { Hold } from '../../process/fair-share.ts'
import type { ReplicaCounts } from '../quorum.ts'

/** The replica that keeps the stamp of a forwarded write. See stamp-witness.ts. */
export interface WitnessChoice {
  readonly node: string
  /** Random bytes, and then the id of the witness's process. A witness that has restarted refuses it. */
  readonly writeId: Uint8Array
}

/** A write of one key, with all defaults applied. It has this shape from its entry until its replication. */
export interface KeyWrite {
  readonly key: ObjectKey
  /** The new value or tombstone, and the versions that it supersedes. */
  readonly change: Write
  readonly w: QuorumSpec
  /** The region that `local_quorum` refers to, if it is not this node's. */
  readonly localRegion: string | undefined
  readonly sloppy: boolean
  readonly returnObject: boolean
  /** The replica returns a stamp for the write, and stores nothing. */
  readonly onlyStamp?: boolean
  /** The coordinator stamps the write, and stores it if this replica has accepted the stamp. */
  readonly witness?: WitnessChoice | undefined
  /** Set for a delete without a context, on a node that is no replica. The replica that stamps it reads with this quorum first. */
  readonly readQuorum?: QuorumSpec | undefined
  /** Does that read on this node instead, if the single message fails. It returns the change with its context. */
  readonly readHere?: () => Promise<Write>
  /** The time that is left for the write. */
  readonly timeoutMs: number
  /** The monotonic time at which the caller was last known to be waiting. */
  readonly wantedMs: number
  /** Rejects if the client has left. A forwarded write asks before it is repeated after a refusal. */
  readonly stillWanted: (() => Promise<number>) | undefined
  /** The monotonic time at which the sender of a forwarded write gives up. Otherwise null. */
  readonly notAfterMs: number | null
  /** The memory of the request. Without it, a large object counts as this node's own work. */
  readonly memory: Hold | undefined
  /** Set by the coordinator of a patch, if other replicas have answered its read. */
  readonly confirmation?: Confirmation | null
  readonly trace?: Trace | undefined
}

/** What a coordinator reports of a write that has its quorum. `DataService` encodes it for the client. */
export interface WriteResult
  extends ReplicaCounts,
    Pick<AppliedWrite, 'context' | 'headsOnly' | 'contextTimeMs'> {
  readonly contentHash: Uint8Array
  readonly expiresAtMs: number
  readonly coordinator: string
  /** The merged object, if `returnObject` was set. */
  readonly versions: Versions | null
  /** Set if the write was only stamped. Beside it, only the context and the coordinator have a meaning. */
  readonly stamp?: WriteStamp | undefined
}

/** Carries out a write, on this node or on another. */
export type Coordinate = (write: KeyWrite) => Promise<WriteResult>
