import type { BucketPageJson, ClusterSnapshot } from '../api-types.ts'

type Bucket = Pick<BucketPageJson['buckets'][number], 'type' | 'r' | 'w'>

/**
 * Says how many replicas a read or a write of a bucket needs. A consistent bucket always needs a majority. The quorum `available`
 * waits for a majority, but succeeds without one.
 */
export function bucketQuorum({ state }: ClusterSnapshot, bucket: Bucket, name: 'r' | 'w'): string {
  const quorum: number | string = bucket.type === 'consistent' ? 'quorum' : (bucket[name] ?? name)
  if (typeof quorum === 'number') return String(quorum)
  if (quorum === 'available') return `${state.quorums['quorum']} if available`
  return String(state.quorums[quorum] ?? quorum)
}
