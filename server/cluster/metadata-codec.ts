import { create } from '@bufbuild/protobuf'
import * as schema from '../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { nothingStaged } from '../../ring/layout.ts'
import {
  decodeLayouts,
  decodeReplication,
  decodeStaged,
  encodeLayout,
  encodeReplication,
  encodeStaged
} from '../../ring/layout-codec.ts'
import {
  type BucketProperties,
  type BucketRecord,
  type QuorumSpec,
  validateBucketRecord
} from './buckets/bucket-record.ts'
import { BucketTable } from './buckets/bucket-table.ts'
import { type ClusterMetadata, type Member, validateMetadata } from './cluster-metadata.ts'

export function encodeMetadata(metadata: ClusterMetadata): schema.ClusterMetadata {
  const members = [...metadata.members.values()].map((member) => ({
    ...member,
    version: BigInt(member.version)
  }))
  const buckets = [...metadata.buckets].map(encodeBucket)
  const { sealed, ids, replication, layouts, staged } = metadata
  return create(schema.ClusterMetadataSchema, {
    members,
    buckets,
    sealed,
    ids: [...ids],
    layouts: layouts.map(encodeLayout),
    ...(replication && { replication: encodeReplication(replication) }),
    ...(staged.version > 0 && { staged: encodeStaged(staged) })
  })
}

/** Errors: DecodeError. */
export function decodeMetadata(wire: schema.ClusterMetadata): ClusterMetadata {
  const metadata = {
    members: new Map(wire.members.map((member) => [member.id, memberFrom(member)])),
    buckets: BucketTable.of(wire.buckets.map(bucketFrom)),
    sealed: wire.sealed,
    ids: wire.ids,
    replication: wire.replication ? decodeReplication(wire.replication) : null,
    layouts: decodeLayouts(wire.layouts),
    staged: wire.staged ? decodeStaged(wire.staged) : nothingStaged
  }
  validateMetadata(metadata)
  return metadata
}

export function encodeBucket([name, { version, writer, properties }]: [string, BucketRecord]) {
  const configured = properties === null ? {} : { properties: propertiesToWire(properties) }
  return create(schema.BucketSchema, { name, version: BigInt(version), writer, ...configured })
}

/** Errors: DecodeError. */
export function decodeBuckets(wire: readonly schema.Bucket[]): BucketTable {
  const buckets = wire.map(bucketFrom)
  for (const [name, record] of buckets) validateBucketRecord(name, record)
  return BucketTable.of(buckets)
}

function bucketFrom({ name, version, writer, properties }: schema.Bucket): [string, BucketRecord] {
  const known = properties === undefined ? null : propertiesFrom(properties)
  return [name, { version: Number(version), writer, properties: known }]
}

// Validation follows the casts below and refuses unknown states, modes and quorums.
function memberFrom({ $typeName, $unknown, ...wire }: schema.Member): Member {
  return { ...wire, state: wire.state as Member['state'], version: Number(wire.version) }
}

function propertiesToWire({ conflict, ttlSeconds, r, w }: BucketProperties) {
  return {
    conflict,
    ...(ttlSeconds === null ? {} : { ttlSeconds: BigInt(ttlSeconds) }),
    ...(r === null ? {} : { r: String(r) }),
    ...(w === null ? {} : { w: String(w) })
  }
}

function propertiesFrom({ conflict, ttlSeconds, r, w }: schema.BucketProperties): BucketProperties {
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
