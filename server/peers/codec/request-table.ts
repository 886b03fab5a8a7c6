import type { Channel } from '../../../core/ports.ts'
import type { Frame, KeyBatch } from '../../../proto/gen/anneal/peer/v1/peer_pb.ts'

/** The name of a list in `KeyBatch` of peer.proto. The bodies of such a kind share frames. */
export type BatchedKind = Exclude<keyof KeyBatch, 'bucket' | '$typeName' | '$unknown'>

/** The name of a list in `KeyBatch`, or of another field in `Frame.body`. */
export type BodyKind = BatchedKind | Exclude<Frame['body']['case'], 'keys' | undefined>

interface RequestRule {
  /** The response, unless it is a failure. */
  readonly response: BodyKind
  /** The stream that carries the request. With `either`, the sender chooses, usually by the size of the object. */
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
  /** The label in the traffic metrics, unless the sender names another. */
  readonly cause: string
}

/**
 * Every request between nodes. The types of the frames follow from this table and the schema. The compiler demands a row
 * for each request in the schema, and a handler in server/node/peer-handlers.ts for each row.
 */
// biome-ignore format: a table
export const requestTable = {
  ping:            { response: 'pong',             channel: 'small',  epoch: 'any',        cause: 'heartbeat' },
  gossip:          { response: 'gossiped',         channel: 'small',  epoch: 'any',        cause: 'metadata' },
  askSchedule:     { response: 'scheduleState',    channel: 'small',  epoch: 'any',        cause: 'admin' },
  askStatus:       { response: 'nodeStatus',       channel: 'small',  epoch: 'any',        cause: 'admin' },
  askLoad:         { response: 'load',             channel: 'small',  epoch: 'any',        cause: 'admin' },
  act:             { response: 'acted',            channel: 'bulk',   epoch: 'any',        cause: 'admin' },
  init:            { response: 'acknowledged',     channel: 'small',  epoch: 'any',        cause: 'membership' },
  reserve:         { response: 'acknowledged',     channel: 'either', epoch: 'any',        cause: 'write' },
  read:            { response: 'readReply',        channel: 'either', epoch: 'throughout', cause: 'read' },
  coordinateRead:  { response: 'readCoordinated',  channel: 'small',  epoch: 'onArrival',  cause: 'read' },
  replicate:       { response: 'acknowledged',     channel: 'either', epoch: 'throughout', cause: 'write' },
  relay:           { response: 'relayed',          channel: 'either', epoch: 'throughout', cause: 'write' },
  stamp:           { response: 'stamped',          channel: 'small',  epoch: 'onArrival',  cause: 'write' },
  coordinate:      { response: 'coordinated',      channel: 'either', epoch: 'onArrival',  cause: 'write' },
  storeHint:       { response: 'acknowledged',     channel: 'either', epoch: 'onArrival',  cause: 'hint' },
  propose:         { response: 'proposed',         channel: 'either', epoch: 'onArrival',  cause: 'consistent' },
  resign:          { response: 'vote',             channel: 'small',  epoch: 'onArrival',  cause: 'consistent' },
  prepare:         { response: 'vote',             channel: 'small',  epoch: 'throughout', cause: 'consistent' },
  readAccepted:    { response: 'vote',             channel: 'small',  epoch: 'throughout', cause: 'consistent' },
  accept:          { response: 'vote',             channel: 'either', epoch: 'throughout', cause: 'consistent' },
  askBallots:      { response: 'ballots',          channel: 'small',  epoch: 'throughout', cause: 'consistent' },
  acceptLoss:      { response: 'acknowledged',     channel: 'small',  epoch: 'any',        cause: 'admin' },
  sharedTable:     { response: 'sharedTableReply', channel: 'bulk',   epoch: 'any',        cause: 'metadata' },
  inspect:         { response: 'inspected',        channel: 'small',  epoch: 'throughout', cause: 'admin' },
  listKeys:        { response: 'keysListed',       channel: 'bulk',   epoch: 'throughout', cause: 'read' },
  countBuckets:    { response: 'bucketsCounted',   channel: 'bulk',   epoch: 'throughout', cause: 'admin' },
  subscribe:       { response: 'subscribed',       channel: 'small',  epoch: 'any',        cause: 'watch' },
  notify:          { response: 'acknowledged',     channel: 'small',  epoch: 'any',        cause: 'watch' },
  checkBookmark:   { response: 'bookmarkChecked',  channel: 'small',  epoch: 'any',        cause: 'watch' },
  antiEntropy:     { response: 'antiEntropyReply', channel: 'either', epoch: 'onArrival',  cause: 'anti_entropy' },
  peerCheck:       { response: 'peerCheckReply',   channel: 'small',  epoch: 'throughout', cause: 'peer_check' },
  report:          { response: 'reported',         channel: 'bulk',   epoch: 'throughout', cause: 'watermark' },
  askProgress:     { response: 'progress',         channel: 'small',  epoch: 'throughout', cause: 'membership' },
  compareLeaves:   { response: 'leavesCompared',   channel: 'bulk',   epoch: 'throughout', cause: 'membership' },
  sumLeaves:       { response: 'leavesSummed',     channel: 'bulk',   epoch: 'throughout', cause: 'backup' },
  readLeaves:      { response: 'leavesRead',       channel: 'bulk',   epoch: 'throughout', cause: 'backup' },
  listHints:       { response: 'hintsListed',      channel: 'bulk',   epoch: 'throughout', cause: 'backup' }
} as const satisfies { readonly [Kind in BodyKind]?: RequestRule }

type Table = typeof requestTable
export type PeerRequestKind = keyof Table
export type ResponseKind = Table[PeerRequestKind]['response'] | 'failure'

/** The streams on which a request of this kind may be sent. */
export type ChannelOf<Kind extends PeerRequestKind> = {
  small: 'small'
  bulk: 'bulk'
  either: Channel
}[Table[Kind]['channel']]

/** Why a request is sent. A metric label. */
export type Cause = Table[PeerRequestKind]['cause'] | 'read_repair' | 'relay'

// A body in the schema that has no place in the table is a compile error here.
undefined as Exclude<BodyKind, PeerRequestKind | ResponseKind> | undefined satisfies undefined
