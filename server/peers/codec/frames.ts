import type { ErrorCode } from '../../../core/errors.ts'
import type { Plain } from '../../../core/protobuf.ts'
import type * as schema from '../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import type { Meta } from '../../../storage/versions/version.ts'
import type { Sibling } from '../../../storage/versions/write.ts'
import type { FullDisk } from '../../process/disk-watch.ts'
import {
  type BatchedKind,
  type BodyKind,
  type PeerRequestKind,
  type ResponseKind,
  requestTable
} from './request-table.ts'

/** A request or a response on a peer link. A response has the id of its request. */
export interface FrameEntry<Content = Request | Response> {
  readonly id: number
  readonly body: Content
}

/** A frame with one entry. peer.proto documents every field. */
export interface Frame<Content = Request | Response> extends FrameEntry<Content> {
  readonly epoch: string
  readonly traceparent?: string | undefined
}

export type Request = Body<PeerRequestKind>
export type Response = Body<ResponseKind>

export function isRequest(body: Request | Response): body is Request {
  return Object.hasOwn(requestTable, body.kind)
}

/** The fields that body-mapping.ts converts. All other fields have the types of the generated code. */
interface Converted {
  ping: { fullDisk: FullDisk | null }
  pong: { fullDisk: FullDisk | null }
  relay: { receivers: readonly Receiver[] }
  stamp: ConvertedWrite
  coordinate: ConvertedWrite
  coordinated: { expiresAtMs: number }
  failure: { code: ErrorCode | 'epoch' }
}

interface ConvertedWrite {
  meta: Meta
  ttlMs: number
  expiresAtMs: number
  siblings: readonly Sibling[]
  notAfterMs: number
}

/** The generated message of a kind. */
export type MessageOf<Kind> = Kind extends BatchedKind
  ? schema.KeyBatch[Kind][number]
  : Extract<schema.Frame['body'], { case: Kind }>['value']

/** A request on a key has the bucket of its batch. */
export type BucketOf<Kind> = Kind extends BatchedKind & PeerRequestKind
  ? { readonly bucket: Uint8Array }
  : unknown

type Generated<Kind> = Plain<MessageOf<Kind>>
type Fields<Kind> = Kind extends keyof Converted
  ? Readonly<Converted[Kind]> & Omit<Generated<Kind>, keyof Converted[Kind]>
  : Generated<Kind>

/** The body of one kind, or the union of the bodies of several kinds. */
export type Body<Kind extends BodyKind> = Kind extends unknown
  ? { readonly kind: Kind } & BucketOf<Kind> & Fields<Kind>
  : never

export type Ping = Body<'ping'>
export type Pong = Body<'pong'>
export type ReadRequest = Body<'read'>
export type ReplicateRequest = Body<'replicate'>
export type ReserveRequest = Body<'reserve'>
export type RelayRequest = Body<'relay'>
export type Relayed = Body<'relayed'>
export type StoreHintRequest = Body<'storeHint'>
/** Either step of a forwarded write. */
export type ForwardedWrite = Body<'stamp' | 'coordinate'>
export type Inspected = Body<'inspected'>
export type ListKeysRequest = Body<'listKeys'>
export type KeysListed = Body<'keysListed'>
export type PeerCheckRequest = Body<'peerCheck'>
export type OverviewRequest = Body<'askStatus'> | Body<'askLoad'>
export type CountBucketsRequest = Body<'countBuckets'>
export type BucketsCounted = Body<'bucketsCounted'>
export type NodeStatusReply = Body<'nodeStatus'>
export type Progress = Body<'progress'>

export type Receiver = Plain<schema.Relay_Receiver>
/** What a node tells its peers about its speed in every heartbeat. */
export type Speed = Plain<schema.Speed>
export type ListedKey = Plain<schema.ListedKey>

/** The state that a node announces in every heartbeat. */
export type NodeCondition = Omit<Ping, 'kind' | 'tableDigest' | 'alert' | 'silent' | 'speed'>
