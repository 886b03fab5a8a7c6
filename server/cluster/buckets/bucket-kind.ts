import { create, toBinary } from '@bufbuild/protobuf'
import { metadataBucketsMax } from '../../../core/limits.ts'
import { decodeMessage } from '../../../core/protobuf.ts'
import * as schema from '../../../proto/gen/anneal/peer/v1/records_pb.ts'
import type { RecordKind } from '../table/records.ts'
import {
  type BucketProperties,
  type BucketRecord,
  mergeBucketRecords,
  normalizedProperties,
  type SettingChange,
  settingNames,
  validateBucketRecord
} from './bucket-record.ts'

/** The generations and properties of the buckets in the gossiped table, by name. */
export const bucketKind: RecordKind<BucketRecord> = {
  name: 'bucket',
  recordsMax: metadataBucketsMax,
  encode: (record) => toBinary(schema.BucketSchema, messageOf(record)),
  decode(bytes, bucket) {
    const message = decodeMessage(schema.BucketSchema, bytes)
    const record = decidedPartOf(message, bucket)
    const { promise, proposedBy: ballot, proposed } = message
    if (promise === undefined) return record
    const proposal = ballot && proposed && { ballot, outcome: decidedPartOf(proposed, bucket) }
    return { ...record, transition: { promise, ...(proposal && { proposal }) } }
  },
  merge: mergeBucketRecords
}

function messageOf(record: BucketRecord): schema.Bucket {
  const { generation, properties, lastChanges, aborts = 0, horizonMs = 0, transition } = record
  const proposal = transition?.proposal
  const message = create(schema.BucketSchema, {
    generation: BigInt(generation),
    type: properties.type,
    aborts: BigInt(aborts),
    horizonMs: BigInt(horizonMs),
    ...(transition && { promise: transition.promise }),
    ...(proposal && { proposedBy: proposal.ballot, proposed: messageOf(proposal.outcome) })
  })
  for (const name of settingNames) {
    const change = lastChanges[name]
    if (change === undefined) continue
    const value = String(properties[name] ?? '')
    const setting = { version: BigInt(change.version), writer: change.writer, value }
    message[name] = create(schema.BucketSettingSchema, setting)
  }
  return message
}

/** Decodes all of a record but its transition. Errors: DecodeError. */
function decidedPartOf(message: schema.Bucket, bucket: string): BucketRecord {
  const lastChanges: Record<string, SettingChange> = {}
  const values: Record<string, unknown> = {}
  for (const name of settingNames) {
    const setting = message[name]
    if (setting) lastChanges[name] = { version: Number(setting.version), writer: setting.writer }
    values[name] = settingFrom(setting)
  }
  // The validation below refuses what this cast lets through.
  const properties = normalizedProperties({ type: message.type, ...values } as BucketProperties)
  const [generation, aborts] = [Number(message.generation), Number(message.aborts)]
  const horizonMs = Number(message.horizonMs)
  const record = {
    generation,
    properties,
    lastChanges,
    ...(aborts > 0 && { aborts }),
    ...(horizonMs > 0 && { horizonMs })
  }
  validateBucketRecord(bucket, record)
  return record
}

/** Returns null for a property that has its default. */
function settingFrom(setting: schema.BucketSetting | undefined): string | number | null {
  if (!setting?.value) return null
  return /^\d+$/.test(setting.value) ? Number(setting.value) : setting.value
}
