import { create, toBinary } from '@bufbuild/protobuf'
import { compareBytes } from '../../../core/bytes.ts'
import { metadataBucketsMax } from '../../../core/limits.ts'
import { decodeMessage } from '../../../core/protobuf.ts'
import * as schema from '../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import type { QuorumSpec } from '../../../ring/replication.ts'
import type { RecordKind } from '../table/records.ts'
import { type BucketProperties, type BucketRecord, validateBucketRecord } from './bucket-record.ts'

/** A total order on the records of one bucket. The greater record wins a merge. */
export function compareBucketRecords(a: BucketRecord, b: BucketRecord): number {
  return a.version - b.version || compareBytes(recordBytes(a), recordBytes(b))
}

/** The properties of the buckets in the gossiped table, by name. */
export const bucketKind: RecordKind<BucketRecord> = {
  name: 'bucket',
  recordsMax: metadataBucketsMax,
  encode: recordBytes,
  decode(bytes, name) {
    const { version, writer, properties } = decodeMessage(schema.BucketSchema, bytes)
    const known = properties === undefined ? null : propertiesFrom(properties)
    const record = { version: Number(version), writer, properties: known }
    validateBucketRecord(name, record)
    return record
  },
  merge: (a, b) => (compareBucketRecords(a, b) >= 0 ? a : b)
}

function recordBytes({ version, writer, properties }: BucketRecord): Uint8Array {
  const configured = properties === null ? {} : { properties: propertiesToWire(properties) }
  const message = create(schema.BucketSchema, { version: BigInt(version), writer, ...configured })
  return toBinary(schema.BucketSchema, message)
}

function propertiesToWire({ conflict, ttlSeconds, r, w }: BucketProperties) {
  return {
    conflict,
    ...(ttlSeconds === null ? {} : { ttlSeconds: BigInt(ttlSeconds) }),
    ...(r === null ? {} : { r: String(r) }),
    ...(w === null ? {} : { w: String(w) })
  }
}

// Validation follows the casts below and refuses unknown modes and quorums.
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
