import { getOrCreate } from '../../core/get-or-create.ts'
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

/**
 * Finds the leaves in which no replica and no hint held a row when a restore first came to their partition. A key in
 * such a leaf has no earlier version to supersede, so the restore need not read it (decision 0060).
 */
export class EmptyLeaves {
  readonly #source: ClusterSource
  readonly #job: Job
  /** For each partition that has been asked for, a 1 for each empty leaf. */
  readonly #partitions = new Map<number, Promise<Uint8Array>>()

  constructor(source: ClusterSource, job: Job) {
    this.#source = source
    this.#job = job
  }

  /** Whether the key's leaf was empty. It is false if a replica or a hint holder did not answer. Never rejects. */
  async has({ bucket, key }: BackedUpKey, type: BucketType): Promise<boolean> {
    const { partitions } = this.#source.ring()
    const position = keyOf(storedBucket(bucket, { number: 0, type }), keyBytes(key)).ringPosition
    const partition = partitionOf(position, partitions)
    const finding = getOrCreate(this.#partitions, partition, () => this.#find(partition))
    return (await finding)[leafOf(position, partitions, leavesPerPartition)] === 1
  }

  async #find(partition: number): Promise<Uint8Array> {
    const flags = new Uint8Array(leavesPerPartition)
    // Without a view, no leaf counts as empty, and the restore reads each key before it writes.
    const view = await PartitionView.take(this.#source, this.#job, partition).catch(() => null)
    if (view === null || view.absent.length > 0) return flags
    const trees = [...view.trees.values()]
    return flags.map((_, leaf) =>
      Number(!view.hinted.has(leaf) && trees.every((tree) => tree.count(leaf) === 0))
    )
  }
}
