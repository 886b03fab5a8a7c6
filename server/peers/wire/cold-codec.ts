import { create, fromBinary, toBinary } from '@bufbuild/protobuf'
import { DecodeError } from '../../../core/errors.ts'
import {
  BucketsFetchedSchema,
  ConsultedSchema,
  ConsultSchema,
  FetchBucketsSchema,
  type FullDisk as FullDiskMessage,
  GossipedSchema,
  GossipSchema,
  InspectedSchema,
  InspectSchema,
  KeysListedSchema,
  ListKeysSchema,
  PingSchema,
  PongSchema,
  ReportedSchema,
  ReportSchema,
  SurveyedSchema,
  SurveySchema
} from '../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import type {
  BucketsFetched,
  Consulted,
  FetchBucketsRequest,
  FullDisk,
  Gossiped,
  GossipRequest,
  Inspected,
  InspectRequest,
  KeysListed,
  ListKeysRequest,
  PeerCheckRequest,
  Ping,
  Pong,
  Reported,
  ReportRequest,
  Request,
  Response,
  Surveyed,
  SurveyRequest
} from './frames.ts'
import { clockFrom } from './handshake-codec.ts'
import { decodeBuckets, decodeMetadata, encodeBucket, encodeMetadata } from './metadata-codec.ts'

/** Bodies that are sent now and then: mapped by the generated code. */
type ColdBody =
  | Ping
  | Pong
  | InspectRequest
  | Inspected
  | ListKeysRequest
  | KeysListed
  | GossipRequest
  | Gossiped
  | PeerCheckRequest
  | Consulted
  | ReportRequest
  | Reported
  | SurveyRequest
  | Surveyed
  | FetchBucketsRequest
  | BucketsFetched

export function encodeColdBody(body: ColdBody): Uint8Array {
  switch (body.kind) {
    case 'ping':
      return toBinary(
        PingSchema,
        create(PingSchema, { ...heartbeat(body), ...encodeFullDisk(body.fullDisk) })
      )
    case 'pong': {
      const { clockMs, fullDisk } = body
      return toBinary(
        PongSchema,
        create(PongSchema, { ...heartbeat(body), ...encodeFullDisk(fullDisk), clockMs })
      )
    }
    case 'inspect':
      return toBinary(InspectSchema, create(InspectSchema, { bucket: body.bucket, key: body.key }))
    case 'inspected':
      return toBinary(
        InspectedSchema,
        create(InspectedSchema, { state: body.state, object: body.object })
      )
    case 'listKeys': {
      const { bucket, prefix, partition, from, limit, nowMs, hintsFor } = body
      return toBinary(
        ListKeysSchema,
        create(ListKeysSchema, { bucket, prefix, partition, from, limit, nowMs, hintsFor })
      )
    }
    case 'keysListed': {
      const keys = body.keys.map(({ key, objectHash, live, row }) => ({
        key,
        objectHash,
        live,
        row
      }))
      return toBinary(KeysListedSchema, create(KeysListedSchema, { keys, next: body.next }))
    }
    case 'gossip':
      return toBinary(
        GossipSchema,
        body.metadata === null
          ? create(GossipSchema)
          : create(GossipSchema, { metadata: encodeMetadata(body.metadata) })
      )
    case 'gossiped':
      return toBinary(
        GossipedSchema,
        create(GossipedSchema, { metadata: encodeMetadata(body.metadata) })
      )
    case 'fetchBuckets': {
      const { groupDigests, from } = body
      return toBinary(FetchBucketsSchema, create(FetchBucketsSchema, { groupDigests, from }))
    }
    case 'bucketsFetched': {
      const buckets = [...body.buckets].map(encodeBucket)
      const fetched = create(BucketsFetchedSchema, { buckets, next: body.next })
      return toBinary(BucketsFetchedSchema, fetched)
    }
    case 'consult': {
      const { bucket, key, dots } = body
      return toBinary(ConsultSchema, create(ConsultSchema, { bucket, key, dots }))
    }
    case 'consulted': {
      const { votes, watermark } = body
      return toBinary(ConsultedSchema, create(ConsultedSchema, { votes, watermark }))
    }
    case 'report': {
      const { live, settledName, settled, watermarks, wanted, about } = body
      return toBinary(
        ReportSchema,
        create(ReportSchema, { live, settledName, settled, watermarks, wanted, about })
      )
    }
    case 'reported': {
      const { live, settledName, settled, watermarks, content, hinted } = body
      return toBinary(
        ReportedSchema,
        create(ReportedSchema, { live, settledName, settled, watermarks, content, hinted })
      )
    }
    case 'survey':
      return toBinary(SurveySchema, create(SurveySchema))
    case 'surveyed': {
      const { kind: _, up, down, ...figures } = body
      const lists = { up: [...up], down: [...down] }
      return toBinary(SurveyedSchema, create(SurveyedSchema, { ...figures, ...lists }))
    }
  }
}

function heartbeat(condition: Omit<Ping, 'kind' | 'fullDisk'>) {
  const { metadataDigest, bucketsDigest, acceptsWrites, behind, hints, stopping } = condition
  const counts = hints.map(({ target, count, places }) => ({ target, count, places }))
  return { metadataDigest, bucketsDigest, acceptsWrites, behind, hints: counts, stopping }
}

function encodeFullDisk(disk: FullDisk | null) {
  if (disk === null) return {}
  const { freeBytes, minFreeBytes, acceptsDeletes } = disk
  return {
    fullDisk: { freeBytes: BigInt(freeBytes), minFreeBytes: BigInt(minFreeBytes), acceptsDeletes }
  }
}

function decodeFullDisk(disk: FullDiskMessage | undefined): FullDisk | null {
  if (disk === undefined) return null
  const { freeBytes, minFreeBytes, acceptsDeletes } = disk
  return { freeBytes: Number(freeBytes), minFreeBytes: Number(minFreeBytes), acceptsDeletes }
}

/** Errors: DecodeError for bytes that are no such body, and for documents that break a limit. */
export function decodeColdBody(kind: ColdBody['kind'], bytes: Uint8Array): Request | Response {
  try {
    return decodeBody(kind, bytes)
  } catch (thrown) {
    if (thrown instanceof DecodeError) throw thrown
    throw new DecodeError(`${kind}: ${thrown instanceof Error ? thrown.message : String(thrown)}`)
  }
}

function decodeBody(kind: ColdBody['kind'], bytes: Uint8Array): Request | Response {
  switch (kind) {
    case 'ping': {
      const ping = fromBinary(PingSchema, bytes)
      return { kind, ...heartbeat(ping), fullDisk: decodeFullDisk(ping.fullDisk) }
    }
    case 'pong': {
      const pong = fromBinary(PongSchema, bytes)
      const fullDisk = decodeFullDisk(pong.fullDisk)
      return { kind, ...heartbeat(pong), fullDisk, clockMs: clockFrom(pong) }
    }
    case 'inspect': {
      const { bucket, key } = fromBinary(InspectSchema, bytes)
      return { kind, bucket, key }
    }
    case 'inspected': {
      const { state, object } = fromBinary(InspectedSchema, bytes)
      return { kind, state, object }
    }
    case 'listKeys': {
      const { bucket, prefix, partition, from, ...rest } = fromBinary(ListKeysSchema, bytes)
      const { limit, nowMs, hintsFor } = rest
      return { kind, bucket, prefix, partition, from, limit, nowMs, hintsFor }
    }
    case 'keysListed': {
      const { keys, next } = fromBinary(KeysListedSchema, bytes)
      return { kind, keys, next }
    }
    case 'gossip': {
      const { metadata } = fromBinary(GossipSchema, bytes)
      return { kind, metadata: metadata === undefined ? null : decodeMetadata(metadata) }
    }
    case 'gossiped': {
      const { metadata } = fromBinary(GossipedSchema, bytes)
      if (metadata === undefined) throw new DecodeError('gossip without a document')
      return { kind, metadata: decodeMetadata(metadata) }
    }
    case 'fetchBuckets': {
      const { groupDigests, from } = fromBinary(FetchBucketsSchema, bytes)
      return { kind, groupDigests, from }
    }
    case 'bucketsFetched': {
      const { buckets, next } = fromBinary(BucketsFetchedSchema, bytes)
      return { kind, buckets: decodeBuckets(buckets), next }
    }
    case 'consult': {
      const { bucket, key, dots } = fromBinary(ConsultSchema, bytes)
      return { kind, bucket, key, dots }
    }
    case 'consulted': {
      const { votes, watermark } = fromBinary(ConsultedSchema, bytes)
      return { kind, votes, watermark }
    }
    case 'report': {
      const { live, settledName, settled, watermarks, wanted, about } = fromBinary(
        ReportSchema,
        bytes
      )
      return { kind, live, settledName, settled, watermarks, wanted, about }
    }
    case 'reported': {
      const { live, settledName, settled, watermarks, content, hinted } = fromBinary(
        ReportedSchema,
        bytes
      )
      return { kind, live, settledName, settled, watermarks, content, hinted }
    }
    case 'survey':
      fromBinary(SurveySchema, bytes)
      return { kind }
    case 'surveyed': {
      const { release, state, uptimeSeconds, epoch, up, down, hints, quarantined, repairHeld } =
        fromBinary(SurveyedSchema, bytes)
      return {
        kind,
        release,
        state,
        uptimeSeconds,
        epoch,
        up,
        down,
        hints,
        quarantined,
        repairHeld
      }
    }
  }
}
