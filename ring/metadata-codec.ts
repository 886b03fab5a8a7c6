import { create } from '@bufbuild/protobuf'
import {
  BucketSchema,
  ClusterMetadataSchema,
  type Bucket as WireBucket,
  type BucketProperties as WireBucketProperties,
  type ClusterMetadata as WireClusterMetadata,
  type Member as WireMember
} from '../proto/gen/anneal/peer/v1/peer_pb.ts'
import { validateBucketRecord } from './bucket-record.ts'
import { BucketTable } from './bucket-table.ts'
import {
  type BucketProperties,
  type BucketRecord,
  type ClusterMetadata,
  type Member,
  type QuorumSpec,
  validateMetadata
} from './cluster-metadata.ts'

export function encodeMetadata(metadata: ClusterMetadata): WireClusterMetadata {
  const members = [...metadata.members.values()].map(
    ({ joinedAt, removedAt, version, ...rest }) => ({
      ...rest,
      version: BigInt(version),
      joinedAt: BigInt(joinedAt),
      removedAt: BigInt(removedAt)
    })
  )
  const buckets = [...metadata.buckets].map(encodeBucket)
  const { sealed, ids } = metadata
  return create(ClusterMetadataSchema, { members, buckets, sealed, ids: [...ids] })
}

/** Errors: DecodeError where the document breaks a limit or a rule. */
export function decodeMetadata(wire: WireClusterMetadata): ClusterMetadata {
  const metadata = {
    members: new Map(wire.members.map((member) => [member.id, memberFrom(member)])),
    buckets: BucketTable.of(wire.buckets.map(bucketFrom)),
    sealed: wire.sealed,
    ids: wire.ids
  }
  validateMetadata(metadata)
  return metadata
}

/** The record of a bucket as a message. */
export function encodeBucket([name, { version, writer, properties }]: readonly [
  string,
  BucketRecord
]) {
  const bucket = { name, version: BigInt(version), writer }
  return create(
    BucketSchema,
    properties === null ? bucket : { ...bucket, properties: propertiesToWire(properties) }
  )
}

/** Errors: DecodeError where a record breaks a rule. */
export function decodeBuckets(wire: readonly WireBucket[]): BucketTable {
  const buckets = wire.map(bucketFrom)
  for (const [name, record] of buckets) validateBucketRecord(name, record)
  return BucketTable.of(buckets)
}

function bucketFrom({ name, version, writer, properties }: WireBucket): [string, BucketRecord] {
  const known = properties === undefined ? null : propertiesFrom(properties)
  return [name, { version: Number(version), writer, properties: known }]
}

// States, conflict modes and quorums come as the strings they are; `validateMetadata` refuses unknown ones.
function memberFrom({ id, http, peer, zone, region, weight, ...wire }: WireMember): Member {
  return {
    id,
    http,
    peer,
    zone,
    region,
    weight,
    state: wire.state as Member['state'],
    version: Number(wire.version),
    joinedAt: Number(wire.joinedAt),
    removedAt: Number(wire.removedAt)
  }
}

function propertiesToWire({ conflict, ttlSeconds, r, w }: BucketProperties) {
  return {
    conflict,
    ...(ttlSeconds === null ? {} : { ttlSeconds: BigInt(ttlSeconds) }),
    ...(r === null ? {} : { r: String(r) }),
    ...(w === null ? {} : { w: String(w) })
  }
}

function propertiesFrom({ conflict, ttlSeconds, r, w }: WireBucketProperties): BucketProperties {
  return {
    conflict: conflict as BucketProperties['conflict'],
    ttlSeconds: ttlSeconds === undefined ? null : Number(ttlSeconds),
    r: r === undefined ? null : quorumFrom(r),
    w: w === undefined ? null : quorumFrom(w)
  }
}

function quorumFrom(text: string): QuorumSpec {
  return /^\d+$/.test(text) ? Number(text) : (text as QuorumSpec)
}
