import { droppedRecord, emptiedRecord } from '../../../server/cluster/buckets/bucket-record.ts'
import type { ClusterState } from '../../../server/cluster/cluster-state.ts'

/** Lets one node alone learn that a drop was decided. */
export function learnDrop(cluster: ClusterState, bucket: string): void {
  cluster.buckets.put(bucket, droppedRecord(cluster.bucketRecord(bucket), [], 0))
}

/** Lets one node alone learn that a flush was decided. */
export function learnFlush(cluster: ClusterState, bucket: string): void {
  cluster.buckets.put(bucket, emptiedRecord(cluster.bucketRecord(bucket)))
}
