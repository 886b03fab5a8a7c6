import type { BucketType } from '../../../storage/rows/stored-bucket.ts'

export const databaseCount = 16

/** The buckets of the numbered databases of Redis. */
export const databaseBuckets: readonly string[] = Array.from(
  { length: databaseCount },
  (_, database) => bucketOf(database)
)

export function bucketOf(database: number): string {
  return `redis-${database}`
}

/**
 * Whether a bucket becomes a database of Redis as soon as a client uses it. No region serves such a bucket alone, so the
 * others can make it consistent while one region is out of reach.
 */
export function isUnusedDatabase(bucket: string, type: BucketType): boolean {
  return type === 'siblings' && bucket.startsWith('redis-') && databaseBuckets.includes(bucket)
}
