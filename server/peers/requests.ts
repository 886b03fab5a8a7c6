/** The methods that nodes call on each other, and the types of their requests and responses. The .proto files document every field. */

import type { MessageShape } from '@bufbuild/protobuf'
import type { FailureCode } from '../../core/errors.ts'
import type { Channel } from '../../core/ports.ts'
import type { Plain } from '../../core/protobuf.ts'
import type { Trace } from '../../core/trace.ts'
import { Admin } from '../../proto/gen/anneal/peer/v1/admin_pb.ts'
import { AntiEntropy } from '../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { Atomic } from '../../proto/gen/anneal/peer/v1/atomic_pb.ts'
import { Backup } from '../../proto/gen/anneal/peer/v1/backup_pb.ts'
import * as cluster from '../../proto/gen/anneal/peer/v1/cluster_pb.ts'
import type * as common from '../../proto/gen/anneal/peer/v1/common_pb.ts'
import { Coordinator } from '../../proto/gen/anneal/peer/v1/coordinator_pb.ts'
import { Membership } from '../../proto/gen/anneal/peer/v1/membership_pb.ts'
import { Paxos } from '../../proto/gen/anneal/peer/v1/paxos_pb.ts'
import * as replica from '../../proto/gen/anneal/peer/v1/replica_pb.ts'
import { Tombstones } from '../../proto/gen/anneal/peer/v1/tombstones_pb.ts'
import { Watch } from '../../proto/gen/anneal/peer/v1/watch_pb.ts'
import type { Meta } from '../../storage/versions/version.ts'
import type { Sibling } from '../../storage/versions/write.ts'
import type { EncodedRecord } from '../cluster/table/records.ts'
import type { FullDisk } from '../process/disk-watch.ts'

/** The methods that have one response for each request. The name of a method is the kind of its requests. */
export const methods = {
  ...cluster.Cluster.method,
  ...Membership.method,
  ...replica.Replica.method,
  ...Coordinator.method,
  ...Paxos.method,
  ...Atomic.method,
  ...Tombstones.method,
  ...Watch.method,
  ...Backup.method,
  ...Admin.method
}

/** A call of this method is a session of anti-entropy. */
export const sessionMethod = AntiEntropy.method.reconcile
/** A call of this method watches a bulk connection. See connection-probe.ts. */
export const probeMethod = cluster.Liveness.method.probe

export type PeerRequestKind = keyof typeof methods

interface RequestRule {
  /** The connection that carries the request. With `either`, the sender chooses, usually by the size of the object. */
  readonly channel: Channel | 'either'
  /**
   * When sender and receiver must have the same ring epoch. A peer with another ring may choose other replicas for a key:
   * a write that {A, B} acknowledged could then be read from {C, D}.
   *
   * - `throughout`: on arrival, and again when the response is ready.
   * - `onArrival`: only then. The sender must learn what was stored, whatever the epoch has become.
   * - `any`: never. These requests end a mismatch, show it to an operator, or do not depend on the ring.
   */
  readonly epoch: 'throughout' | 'onArrival' | 'any'
  /**
   * Whether the link sends the request again if its connection has closed before the response. The peer may then execute it
   * twice, and the first copy may arrive last.
   */
  readonly repeat: boolean
  /** Whether a client waits for every such request. Its timeout is then a deadline, which does not grow for another region. */
  readonly client: boolean
  /** Whether the request reads or writes keys for a client. It waits for the bucket's generation and fence. */
  readonly onKeys: boolean
  /** Whether a coordinator or a proposer reaches the replicas of a key with it. The receiver keeps its region's heartbeats recent. */
  readonly toReplica: boolean
  /** Whether the response counts towards the quorum of a write. */
  readonly confirms: boolean
  /** Whether the receiver runs the request in the place of the client's node. */
  readonly forwarded: boolean
  /** Whether a node answers the request before it belongs to a cluster. */
  readonly whileEmpty: boolean
  /** The label in the traffic metrics, unless the sender names another. */
  readonly cause: string
}

/** The compiler demands a row for each method, and a handler in server/node/peer-handlers.ts. */
// biome-ignore format: a table
export const requestTable = {
  ping:           { channel: 'small',  epoch: 'any',        repeat: false, client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: true,  cause: 'heartbeat' },
  gossip:         { channel: 'small',  epoch: 'any',        repeat: true,  client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: true,  cause: 'metadata' },
  init:           { channel: 'small',  epoch: 'any',        repeat: false, client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: true,  cause: 'membership' },
  askProgress:    { channel: 'small',  epoch: 'throughout', repeat: true,  client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'membership' },
  compareLeaves:  { channel: 'bulk',   epoch: 'throughout', repeat: true,  client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'membership' },
  compareRows:    { channel: 'bulk',   epoch: 'throughout', repeat: true,  client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'membership' },
  read:           { channel: 'either', epoch: 'throughout', repeat: true,  client: true,  onKeys: true,  toReplica: true,  confirms: false, forwarded: false, whileEmpty: false, cause: 'read' },
  replicate:      { channel: 'either', epoch: 'throughout', repeat: true,  client: false, onKeys: true,  toReplica: true,  confirms: true,  forwarded: false, whileEmpty: false, cause: 'write' },
  storeHint:      { channel: 'either', epoch: 'onArrival',  repeat: true,  client: false, onKeys: true,  toReplica: false, confirms: true,  forwarded: false, whileEmpty: false, cause: 'hint' },
  relay:          { channel: 'either', epoch: 'throughout', repeat: true,  client: false, onKeys: true,  toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'write' },
  peerCheck:      { channel: 'small',  epoch: 'throughout', repeat: true,  client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'peer_check' },
  inspect:        { channel: 'small',  epoch: 'throughout', repeat: true,  client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'admin' },
  listKeys:       { channel: 'bulk',   epoch: 'throughout', repeat: true,  client: true,  onKeys: true,  toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'read' },
  digestKeys:     { channel: 'bulk',   epoch: 'throughout', repeat: true,  client: true,  onKeys: true,  toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'read' },
  countBuckets:   { channel: 'bulk',   epoch: 'throughout', repeat: true,  client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'admin' },
  coordinateRead: { channel: 'small',  epoch: 'onArrival',  repeat: true,  client: true,  onKeys: true,  toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'read' },
  stamp:          { channel: 'small',  epoch: 'onArrival',  repeat: true,  client: true,  onKeys: true,  toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'write' },
  coordinate:     { channel: 'either', epoch: 'onArrival',  repeat: false, client: true,  onKeys: true,  toReplica: false, confirms: false, forwarded: true,  whileEmpty: false, cause: 'write' },
  sharedTable:    { channel: 'bulk',   epoch: 'any',        repeat: true,  client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'metadata' },
  propose:        { channel: 'either', epoch: 'onArrival',  repeat: false, client: true,  onKeys: true,  toReplica: false, confirms: false, forwarded: true,  whileEmpty: false, cause: 'consistent' },
  resign:         { channel: 'small',  epoch: 'onArrival',  repeat: false, client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'consistent' },
  prepare:        { channel: 'small',  epoch: 'throughout', repeat: false, client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'consistent' },
  readAccepted:   { channel: 'small',  epoch: 'throughout', repeat: true,  client: false, onKeys: true,  toReplica: true,  confirms: false, forwarded: false, whileEmpty: false, cause: 'consistent' },
  confirm:        { channel: 'small',  epoch: 'throughout', repeat: true,  client: false, onKeys: true,  toReplica: true,  confirms: false, forwarded: false, whileEmpty: false, cause: 'consistent' },
  accept:         { channel: 'either', epoch: 'throughout', repeat: false, client: false, onKeys: true,  toReplica: true,  confirms: true,  forwarded: false, whileEmpty: false, cause: 'consistent' },
  askBallots:     { channel: 'small',  epoch: 'throughout', repeat: false, client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'consistent' },
  askAttempt:     { channel: 'small',  epoch: 'any',        repeat: true,  client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'consistent' },
  transact:       { channel: 'either', epoch: 'onArrival',  repeat: false, client: true,  onKeys: true,  toReplica: false, confirms: false, forwarded: true,  whileEmpty: false, cause: 'consistent' },
  acceptLoss:     { channel: 'small',  epoch: 'any',        repeat: false, client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'admin' },
  report:         { channel: 'bulk',   epoch: 'throughout', repeat: false, client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'watermark' },
  subscribe:      { channel: 'small',  epoch: 'any',        repeat: false, client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'watch' },
  notify:         { channel: 'small',  epoch: 'any',        repeat: true,  client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'watch' },
  checkBookmark:  { channel: 'small',  epoch: 'any',        repeat: true,  client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'watch' },
  sumLeaves:      { channel: 'bulk',   epoch: 'throughout', repeat: true,  client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'backup' },
  readLeaves:     { channel: 'bulk',   epoch: 'throughout', repeat: true,  client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'backup' },
  listHints:      { channel: 'bulk',   epoch: 'throughout', repeat: true,  client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'backup' },
  restoreSlice:   { channel: 'bulk',   epoch: 'any',        repeat: false, client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'backup' },
  askSchedule:    { channel: 'small',  epoch: 'any',        repeat: true,  client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'admin' },
  askStatus:      { channel: 'small',  epoch: 'any',        repeat: true,  client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: true,  cause: 'admin' },
  askLoad:        { channel: 'small',  epoch: 'any',        repeat: true,  client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: true,  cause: 'admin' },
  act:            { channel: 'bulk',   epoch: 'any',        repeat: false, client: false, onKeys: false, toReplica: false, confirms: false, forwarded: false, whileEmpty: false, cause: 'admin' }
} as const satisfies Record<PeerRequestKind, RequestRule>

/** The connections on which a request of this kind may be sent. */
export type ChannelOf<Kind extends PeerRequestKind> = {
  small: 'small'
  bulk: 'bulk'
  either: Channel
}[(typeof requestTable)[Kind]['channel']]

/** Why a request is sent. A metric label. */
export type Cause =
  (typeof requestTable)[PeerRequestKind]['cause'] | 'anti_entropy' | 'read_repair' | 'relay'

/** The generated message of one request or response. A batch has several of them. */
type MessageOf<Kind extends PeerRequestKind, Side extends 'input' | 'output'> = EntryOf<
  MessageShape<(typeof methods)[Kind][Side]>
>
type EntryOf<Message> = Message extends { chunk: Uint8Array; entries: (infer Entry)[] }
  ? Entry
  : Message

/** The kind of a response is the name of its message. */
type KindOf<Message> = Message extends { $typeName: `anneal.peer.v1.${infer Name}` }
  ? Uncapitalize<Name>
  : never

/** The generated messages by their kind. */
export type Messages = { [Kind in PeerRequestKind]: MessageOf<Kind, 'input'> } & {
  [Message in MessageOf<PeerRequestKind, 'output'> | common.Failure as KindOf<Message>]: Message
}

/** The fields that request-codec.ts converts. All other fields have the types of the generated code. */
interface Converted {
  ping: { fullDisk: FullDisk | null }
  pong: { fullDisk: FullDisk | null }
  gossip: { records: readonly EncodedRecord[] }
  gossiped: { records: readonly EncodedRecord[] }
  stamp: ConvertedWrite
  coordinate: ConvertedWrite
  coordinated: { expiresAtMs: number }
  failure: { code: FailureCode }
}

interface ConvertedWrite {
  meta: Meta
  ttlMs: number
  expiresAtMs: number
  siblings: readonly Sibling[]
  notAfterMs: number
}

type Fields<Kind extends keyof Messages> = Kind extends keyof Converted
  ? Readonly<Converted[Kind]> & Omit<Plain<Messages[Kind]>, keyof Converted[Kind]>
  : Plain<Messages[Kind]>

/** The request or response of one kind, or the union of those of several kinds. */
export type Body<Kind extends keyof Messages> = Kind extends unknown
  ? { readonly kind: Kind } & Fields<Kind>
  : never

/** The response that the .proto file declares for a method. */
export type ResponseTo<Kind extends PeerRequestKind> = {
  [Method in PeerRequestKind]: Body<KindOf<MessageOf<Method, 'output'>>>
}[Kind]

export type Request = Body<PeerRequestKind>
export type Response = ResponseTo<PeerRequestKind> | Failure
export type Failure = Body<'failure'>

/**
 * Why no response came. After `lost`, `interrupted` and `timeout` the request may have been executed. `interrupted` means that
 * its connection has closed, and that the same process has answered a new one.
 */
export interface NoResponse {
  readonly kind: 'noResponse'
  readonly reason: 'unreachable' | 'lost' | 'interrupted' | 'timeout' | 'overloaded'
}

/** How a request of this kind ends. Without a kind, it is the outcome of any request. */
export type Outcome<Kind extends PeerRequestKind = PeerRequestKind> =
  ResponseTo<Kind> | Failure | NoResponse
/** How the sending of a copy to a replica or its fallback ends. */
export type SentOutcome = Outcome<'replicate' | 'storeHint'>
export type OnOutcome<Kind extends PeerRequestKind = PeerRequestKind> = (
  outcome: Outcome<Kind>
) => void

export interface SendOptions {
  /** Default: the usual cause of this kind of request. */
  readonly cause?: Cause
  /** How long the request may wait to share a batch with later ones. */
  readonly lingerMs?: number
  /** A client waits for the response to this write. */
  readonly isAwaited?: boolean
  readonly cancellation?: Cancellation | undefined
  /** The client's request. If it is sampled, `Peers` starts a span and sets `traceparent`. */
  readonly trace?: Trace | undefined
  readonly traceparent?: string
  /** The ring epoch under which the request was made. Default: the current one. */
  readonly epoch?: string
}

/** Lets a sender give up requests before their deadline, so that their bytes are freed. They end as timeouts. */
export class Cancellation {
  isCancelled = false
  readonly listeners: (() => void)[] = []

  cancel(): void {
    this.isCancelled = true
    for (const listener of this.listeners.splice(0)) listener()
  }
}

export type Ping = Body<'ping'>
export type Pong = Body<'pong'>
export type ReadRequest = Body<'read'>
export type ReadReply = Body<'readReply'>
export type ReplicateRequest = Body<'replicate'>
export type Acknowledged = Body<'acknowledged'>
export type RelayRequest = Body<'relay'>
export type Relayed = Body<'relayed'>
export type StoreHintRequest = Body<'storeHint'>
/** Either step of a forwarded write. */
export type ForwardedWrite = Body<'stamp' | 'coordinate'>
export type Inspected = Body<'inspected'>
export type ListKeysRequest = Body<'listKeys' | 'digestKeys'>
export type KeysListed = Body<'keysListed'>
export type PeerCheckRequest = Body<'peerCheck'>
export type OverviewRequest = Body<'askStatus'> | Body<'askLoad'>
export type CountBucketsRequest = Body<'countBuckets'>
export type BucketsCounted = Body<'bucketsCounted'>
export type NodeStatusReply = Body<'nodeStatus'>
export type Progress = Body<'progress'>

export type Receiver = Plain<replica.Relay_Receiver>
/** What a node tells its peers about its speed in every heartbeat. */
export type Speed = Plain<cluster.Speed>
export type ListedKey = Plain<replica.ListedKey>

/** The state that a node announces in every heartbeat. */
export type NodeCondition = Omit<Ping, 'kind' | 'tableDigest' | 'alert' | 'silent' | 'speed'>
