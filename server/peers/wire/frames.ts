import type { ErrorCode } from '../../../core/errors.ts'
import type { BucketTable } from '../../../ring/bucket-table.ts'
import type { ClusterMetadata } from '../../../ring/cluster-metadata.ts'
import type { Meta } from '../../../storage/versions/version.ts'

/** Requests and responses of the peer link as values; the schema beside them says what each field means. */
export type Request =
  | Ping
  | ReadRequest
  | ReplicateRequest
  | ReconcileRequest
  | StoreHintRequest
  | CoordinateRequest
  | InspectRequest
  | ListKeysRequest
  | GossipRequest
  | PeerCheckRequest
  | ReportRequest
  | SurveyRequest
  | FetchBucketsRequest

export type Response =
  | Pong
  | ReadReply
  | Acknowledged
  | Coordinated
  | Inspected
  | KeysListed
  | Gossiped
  | Reconciled
  | Consulted
  | Reported
  | Surveyed
  | BucketsFetched
  | Failure

export interface Frame<Body extends Request | Response = Request | Response> {
  readonly id: number
  /** The epoch of the sender's ring. */
  readonly epoch: string
  readonly body: Body
}

/** A disk with less free space than values need. */
export interface FullDisk {
  readonly freeBytes: number
  /** With less than this values are refused: `limits.minFreeDiskBytes`. */
  readonly minFreeBytes: number
  /** Deletes are still taken: they make room. */
  readonly acceptsDeletes: boolean
}

/** How a node is, at the moment. */
export interface NodeCondition {
  /** Values and deletes; where it does not, deletes may still be taken: see `fullDisk`. */
  readonly acceptsWrites: boolean
  /** Null where the disk has room for values, or the node has not told. */
  readonly fullDisk: FullDisk | null
  /** There are ranges of which it answers no reads before it has been compared with its peers. */
  readonly behind: boolean
  /** What it keeps for others. */
  readonly hints: readonly HintCount[]
  /** It is about to stop, and coordinates no writes for others any more. */
  readonly stopping: boolean
}

export interface HintCount {
  readonly target: string
  readonly count: number
  /** In which partitions they are, as `HintPlaces.encode` has it; empty: not told. */
  readonly places: Uint8Array
}

export interface Ping extends NodeCondition {
  readonly kind: 'ping'
  readonly metadataDigest: string
  /** Empty from release 0.1, whose document digest covers the buckets. */
  readonly bucketsDigest: Uint8Array
}

export interface Pong extends NodeCondition {
  readonly kind: 'pong'
  readonly metadataDigest: string
  /** As in `Ping`. */
  readonly bucketsDigest: Uint8Array
  /** The monotonic clock of the one that answers, which deadlines for it go by. */
  readonly clockMs: number
}

export interface ReadRequest {
  readonly kind: 'read'
  readonly bucket: Uint8Array
  readonly key: Uint8Array
  /** Empty where the asking side holds nothing. */
  readonly objectHash: Uint8Array
  /** Asks not a replica but a stand-in, for what it keeps of the key for others. */
  readonly fallback: boolean
}

export interface ReadReply {
  readonly kind: 'readReply'
  readonly same: boolean
  /** Empty where the replica holds nothing. */
  readonly object: Uint8Array
  /** The object is too large for the small channel; it is to be asked for again over the bulk channel. */
  readonly useBulk: boolean
  /** The replica holds something that it cannot read any more, and needs a copy. */
  readonly damaged: boolean
  /** Name of the replica's watermark of the partition; empty where it has none, and where `same`. */
  readonly watermark: Uint8Array
}

export interface ReplicateRequest {
  readonly kind: 'replicate'
  readonly bucket: Uint8Array
  readonly key: Uint8Array
  readonly object: Uint8Array
  /** To be acknowledged only once it outlives a power failure, since the sender is about to forget it. */
  readonly synced: boolean
}

export interface StoreHintRequest {
  readonly kind: 'storeHint'
  readonly bucket: Uint8Array
  readonly key: Uint8Array
  readonly object: Uint8Array
  readonly target: string
}

export interface Acknowledged {
  readonly kind: 'acknowledged'
  /** Dots, as `encodeDots` writes them, of versions that were put into quarantine instead. */
  readonly quarantined: Uint8Array
}

export interface CoordinateRequest {
  readonly kind: 'coordinate'
  readonly bucket: Uint8Array
  readonly key: Uint8Array
  readonly tombstone: boolean
  readonly value: Uint8Array
  readonly contentType: string
  readonly meta: Meta
  readonly ttlMs: number
  readonly context: Uint8Array
  readonly contextTimeMs: number
  readonly coversAllHeld: boolean
  readonly writeQuorum: string
  readonly timeoutMs: number
  readonly returnObject: boolean
  /** Only replicas count, nobody stands in for them. */
  readonly strict: boolean
  /** No replica can be reached: the receiver coordinates in place of one. */
  readonly asFallback: boolean
  /** The region that `local_quorum` speaks of: that of the sender. Empty where it does not matter. */
  readonly localRegion: string
  /** By the monotonic clock of the receiver; 0 where the sender does not know it yet. */
  readonly notAfterMs: number
  /** Of the context. */
  readonly headsOnly: boolean
}

export interface Coordinated {
  readonly kind: 'coordinated'
  readonly context: Uint8Array
  readonly contextTimeMs: number
  readonly contentHash: Uint8Array
  readonly answered: number
  readonly asked: number
  readonly object: Uint8Array
  /** How many of those that answered stood in for a replica. */
  readonly hinted: number
  /** Of the context. */
  readonly headsOnly: boolean
  /** 0: never. Nodes of releases before this field say nothing else. */
  readonly expiresAtMs: number
}

export interface InspectRequest {
  readonly kind: 'inspect'
  readonly bucket: Uint8Array
  readonly key: Uint8Array
}

export interface Inspected {
  readonly kind: 'inspected'
  readonly state: string
  readonly object: Uint8Array
}

export interface ListKeysRequest {
  readonly kind: 'listKeys'
  readonly bucket: Uint8Array
  readonly prefix: Uint8Array
  readonly partition: number
  readonly from: Uint8Array
  readonly limit: number
  /** By the clock of the node that asks, which decides what has expired, as for a read. */
  readonly nowMs: number
  /** Not the rows of the receiver are wanted, but the keys for which it keeps hints for this replica; empty: its rows. */
  readonly hintsFor: string
}

export interface ListedKey {
  readonly key: Uint8Array
  readonly objectHash: Uint8Array
  readonly live: boolean
  readonly row: Uint8Array
}

export interface KeysListed {
  readonly kind: 'keysListed'
  readonly keys: readonly ListedKey[]
  readonly next: Uint8Array
}

export interface GossipRequest {
  readonly kind: 'gossip'
  /** Null: only asks. */
  readonly metadata: ClusterMetadata | null
}

export interface Gossiped {
  readonly kind: 'gossiped'
  readonly metadata: ClusterMetadata
}

export interface FetchBucketsRequest {
  readonly kind: 'fetchBuckets'
  /** As `BucketTable.groupDigests`. */
  readonly groupDigests: Uint8Array
  readonly from: number
}

export interface BucketsFetched {
  readonly kind: 'bucketsFetched'
  readonly buckets: BucketTable
  /** 0: that was all. */
  readonly next: number
}

export interface PeerCheckRequest {
  readonly kind: 'consult'
  readonly bucket: Uint8Array
  readonly key: Uint8Array
  readonly dots: Uint8Array
}

export interface Consulted {
  readonly kind: 'consulted'
  /** One byte for each dot. */
  readonly votes: Uint8Array
  /** What the replica can answer for in the partition. */
  readonly watermark: Uint8Array
}

export interface ReportRequest {
  readonly kind: 'report'
  readonly live: Uint8Array
  readonly settledName: Uint8Array
  readonly settled: Uint8Array
  readonly watermarks: Uint8Array
  readonly wanted: Uint8Array
  readonly about: Uint8Array
}

export interface Reported {
  readonly kind: 'reported'
  readonly live: Uint8Array
  readonly settledName: Uint8Array
  readonly settled: Uint8Array
  readonly watermarks: Uint8Array
  readonly content: Uint8Array
  readonly hinted: Uint8Array
}

/** How is the member, and whom does it see? For people who look at the cluster. */
export interface SurveyRequest {
  readonly kind: 'survey'
}

export interface Surveyed {
  readonly kind: 'surveyed'
  readonly release: string
  readonly state: string
  readonly uptimeSeconds: number
  readonly epoch: string
  /** The members that it knows, itself not among them. */
  readonly up: readonly string[]
  readonly down: readonly string[]
  readonly hints: number
  readonly quarantined: number
  /** Why background repair begins nothing; empty where nothing is in the way. */
  readonly repairHeld: string
}

export interface ReconcileRequest {
  readonly kind: 'reconcile'
  /** 8 random bytes. */
  readonly session: Uint8Array
  /** 0: nothing is remembered of it. */
  readonly number: number
  readonly payload: Uint8Array
}

export interface Reconciled {
  readonly kind: 'reconciled'
  readonly payload: Uint8Array
}

export interface Failure {
  readonly kind: 'failure'
  readonly code: ErrorCode | 'epoch'
  readonly message: string
  /** As `encodeDetails` writes them; empty for none. */
  readonly details: string
}
