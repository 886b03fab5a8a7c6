import type { ErrorCode } from '../../../core/errors.ts'
import type { Plain } from '../../../core/protobuf.ts'
import type * as schema from '../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import type { RequestFrame, ResponseFrame } from '../../../repair/anti-entropy/messages.ts'
import type { Sibling } from '../../../storage/versions/apply-write.ts'
import type { Meta } from '../../../storage/versions/version.ts'
import type { TokenRecord } from '../../cluster/access/token-record.ts'
import type { BucketTable } from '../../cluster/buckets/bucket-table.ts'
import type { ClusterMetadata } from '../../cluster/cluster-metadata.ts'

/** One request or response on a peer link. peer.proto documents every field. */
export interface Frame<Body extends Request | Response = Request | Response> {
  readonly id: number
  readonly epoch: string
  readonly body: Body
}

export type Request =
  | Ping
  | ReadRequest
  | ReplicateRequest
  | RelayRequest
  | RequestFrame
  | StoreHintRequest
  | CoordinateRequest
  | Body<'inspect'>
  | ListKeysRequest
  | GossipRequest
  | PeerCheckRequest
  | ReportRequest
  | OverviewRequest
  | Body<'countBuckets'>
  | Body<'fetchBuckets'>
  | ExchangeTokensRequest
  | Body<'askProgress'>
  | Body<'compareLeaves'>
  | SourceRequest
  | Body<'tellBackupTimes'>

export type Response =
  | Pong
  | ReadReply
  | Acknowledged
  | Relayed
  | Coordinated
  | Inspected
  | KeysListed
  | Body<'gossiped', { metadata: ClusterMetadata | null }>
  | ResponseFrame
  | Body<'peerCheckReply'>
  | Reported
  | NodeStatusReply
  | HistoryShared
  | Body<'load'>
  | BucketsCounted
  | Progress
  | Body<'leavesCompared'>
  | SourceResponse
  | BackupTimes
  | Body<'bucketsFetched', { buckets: BucketTable }>
  | Body<'tokensExchanged', { tokens: readonly TokenRecord[] }>
  | Failure

type Bodies = schema.Frame['body']

/** The generated message of one kind. The codecs convert the fields named in `Converted` to the types given there. */
type Body<Kind extends Bodies['case'], Converted = unknown> = Readonly<{ kind: Kind } & Converted> &
  Omit<Plain<Extract<Bodies, { case: Kind }>['value']>, keyof Converted>

export type Ping = Body<'ping', { fullDisk: FullDisk | null }>
export type Pong = Body<'pong', { fullDisk: FullDisk | null }>
export type ReadRequest = Body<'read'>
export type ReadReply = Body<'readReply'>
export type ReplicateRequest = Body<'replicate'>
export type RelayRequest = Body<'relay', { receivers: readonly Receiver[] }>
export type Relayed = Body<'relayed'>
export type StoreHintRequest = Body<'storeHint'>
export type Acknowledged = Body<'acknowledged'>
export type CoordinateRequest = Body<
  'coordinate',
  {
    meta: Meta
    ttlMs: number
    expiresAtMs: number
    siblings: readonly Sibling[]
    notAfterMs: number
  }
>
export type Coordinated = Body<'coordinated', { expiresAtMs: number }>
export type Inspected = Body<'inspected'>
export type ListKeysRequest = Body<'listKeys'>
export type KeysListed = Body<'keysListed'>
export type GossipRequest = Body<'gossip', { metadata: ClusterMetadata | null }>
export type ExchangeTokensRequest = Body<'exchangeTokens', { tokens: readonly TokenRecord[] }>
export type PeerCheckRequest = Body<'peerCheck'>
export type ReportRequest = Body<'report'>
export type Reported = Body<'reported'>
export type OverviewRequest = Body<'askStatus'> | ShareHistory | Body<'askLoad'>
export type BucketsCounted = Body<'bucketsCounted'>
export type NodeStatusReply = Body<'nodeStatus'>
export type ShareHistory = Body<'shareHistory'>
export type HistoryShared = Body<'historyShared'>
export type Progress = Body<'progress'>
export type SourceRequest = Body<'sumLeaves'> | Body<'readLeaves'> | Body<'listHints'>
export type SourceResponse = Body<'leavesSummed'> | LeavesRead | Body<'hintsListed'>
export type LeavesRead = Body<'leavesRead'>
export type BackupTimes = Body<'backupTimes'>
export type Failure = Body<'failure', { code: ErrorCode | 'epoch' }>

export type Receiver = Plain<schema.Relay_Receiver>
export type ListedKey = Plain<schema.ListedKey>

/** The state that a node announces in every heartbeat. */
export type NodeCondition = Omit<Ping, 'kind' | 'metadataDigest' | 'bucketsDigest' | 'alert'>

/** The state of a disk that refuses values. */
export interface FullDisk {
  readonly freeBytes: number
  readonly minFreeBytes: number
  readonly acceptsDeletes: boolean
}
