import { AnnealError } from '../../../core/errors.ts'
import { bucketRecordsMax, bucketsMax } from '../../../core/limits.ts'
import type { Records } from '../table/records.ts'
import { type BucketRecord, isDefault } from './bucket-record.ts'

/**
 * Checks that there is room for a bucket's next record. Concurrent additions on other nodes are always merged.
 *
 * Errors: `bad_parameter` if there are too many buckets.
 */
export function checkBucketLimits(
  buckets: Records<BucketRecord>,
  bucket: string,
  next: BucketRecord
): void {
  const { size } = buckets
  const known = buckets.get(bucket)
  if (size >= bucketRecordsMax && known === undefined) {
    const problem = `${size} buckets have been dropped or have had properties, which is the limit: reuse the name of one, or delete the keys of this bucket one by one`
    throw new AnnealError('bad_parameter', problem)
  }
  const isConfigured = (record?: BucketRecord) =>
    record !== undefined && !isDefault(record.properties)
  if (size < bucketsMax || isConfigured(known) || !isConfigured(next)) return
  if (buckets.values().filter(isConfigured).toArray().length >= bucketsMax) {
    const problem = `${bucketsMax} buckets have properties of their own, which is the limit: drop some, or give them the defaults`
    throw new AnnealError('bad_parameter', problem)
  }
}
