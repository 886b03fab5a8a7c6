import type { BucketPageJson, ClusterSnapshot } from '../api-types.ts'

type Bucket = Pick<BucketPageJson['buckets'][number], 'type' | 'r' | 'w'>

/** Returns how many replicas a read or a write of a bucket needs. A consistent bucket always needs a majority. */
export function bucketQuorum(
  { state }: ClusterSnapshot,
  bucket: Bucket,
  name: 'r' | 'w'
): number | undefined {
  const quorum = bucket.type === 'consistent' ? 'quorum' : (bucket[name] ?? name)
  return typeof quorum === 'number' ? quorum : state.quorums[quorum]
}
