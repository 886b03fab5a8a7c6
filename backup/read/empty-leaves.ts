import { keyBytes } from '../../core/key-text.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import { leafOf, partitionOf } from '../../ring/ring-position.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import type { BucketType } from '../../storage/rows/stored-bucket.ts'
import { storedBucket } from '../../storage/rows/stored-bucket.ts'
import type { ClusterSource } from '../create/cluster-source.ts'
import { PartitionView } from '../create/partition-view.ts'
import type { Job } from '../job.ts'
import type { BackedUpKey } from './backup-reader.ts'

/** Whether the key's leaf was empty. It is false if a replica or a hint holder did not answer. Never rejects. */
export type EmptyLeafTest = (key: BackedUpKey, type: BucketType) => Promise<boolean>

/** A frozen replica must not hold a slice up until it has run out of time. */
const viewMsMax = 4000

/**
 * Finds the leaves in which no replica and no hint held a row when a restore first came to their partition. A key in
 * such a leaf has no earlier version to supersede, so the restore need not read it. `found` keeps the result for each partition.
 */
export function findEmptyLeaves(
  source: ClusterSource,
  job: Job,
  found: Map<number, Promise<Uint8Array>>
): EmptyLeafTest {
  /** Returns a 1 for each empty leaf of the partition. */
  async function find(partition: number): Promise<Uint8Array> {
    const flags = new Uint8Array(leavesPerPartition)
    // Without a view, no leaf counts as empty, and the restore reads each key before it writes.
    const taking = PartitionView.take(source, job, partition)
    const view = await Promise.race([taking, job.sleep(viewMsMax)]).catch(() => null)
    if (!view || view.absences.size > 0) return flags
    const trees = [...view.trees.values()]
    return flags.map((_, leaf) =>
      Number(!view.hinted.has(leaf) && trees.every((tree) => tree.count(leaf) === 0))
    )
  }

  return async ({ bucket, key }, type) => {
    const { partitions } = source.ring()
    const position = keyOf(storedBucket(bucket, { number: 0, type }), keyBytes(key)).ringPosition
    const partition = partitionOf(position, partitions)
    const flags = await found.getOrInsertComputed(partition, () => find(partition))
    return flags[leafOf(position, partitions, leavesPerPartition)] === 1
  }
}
