import { sliceRowsMax } from '../../../core/limits.ts'
import { partitionRange } from '../../../storage/rows/keys.ts'
import { bucketNameOf } from '../../../storage/rows/stored-bucket.ts'
import { liveVersions } from '../../../storage/versions/repeated-writes.ts'
import type { BucketsCounted } from '../../peers/codec/frames.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'

/** The most rows that one node counts. A node that has more reads a sample of each partition. */
const rowsPerNodeMax = 40_000
const bucketsMax = 1000
const timeoutMs = 20_000

/** Whether a copy is known to lack rows. */
export type IsLacking = (node: string, partition: number) => boolean

/** Counts the keys of each bucket, on one replica of every partition. No other record says which buckets exist. */
export async function takeCensus(context: CoordinatorContext, isLacking: IsLacking) {
  const { cluster, selfId, peers, isUp } = context
  const { ring } = cluster
  const shares = Map.groupBy(Array(ring.partitions).keys(), (partition) => {
    const running = ring.replicas(partition).filter(isUp)
    return running.find((id) => !isLacking(id, partition)) ?? running[0]
  })
  const answers = await Promise.all(
    [...shares].map(async ([id = '', partitions]) => {
      if (id === selfId) return countBuckets(context, partitions)
      const outcome = await peers.ask(id, 'bulk', { kind: 'countBuckets', partitions }, timeoutMs)
      return outcome.kind === 'bucketsCounted' ? outcome : null
    })
  )
  const all = Map.groupBy(
    answers.flatMap((answer) => answer?.buckets ?? []),
    ({ bucket }) => bucket
  )
  const buckets = [...all]
    .map(([bucket, counts]) => ({
      bucket,
      keys: Math.round(counts.reduce((sum, { keys }) => sum + keys, 0)) || 0
    }))
    .sort((a, b) => (a.bucket < b.bucket ? -1 : 1))
  const isComplete = answers.every((answer) => answer?.isComplete) && buckets.length <= bucketsMax
  return { buckets: buckets.slice(0, bucketsMax), isComplete }
}

/** Counts the keys with a value in some of this node's partitions. */
export async function countBuckets(
  { store, cluster, clock, trees }: CoordinatorContext,
  wanted: readonly number[]
): Promise<BucketsCounted> {
  const partitions = [...new Set(wanted)].filter((id) => id < cluster.ring.partitions)
  const rowsMax = Math.ceil(rowsPerNodeMax / partitions.length)
  const counts = new Map<string, number>()
  let isComplete = true
  for (const partition of partitions) {
    const range = partitionRange(partition, cluster.ring.partitions)
    const found: string[] = []
    let from: Buffer | null = range.from
    let read = 0
    while (from !== null && read < rowsMax) {
      const slice = await store.scan({ from, to: range.to }, Math.min(sliceRowsMax, rowsMax - read))
      const live = slice.rows.filter(
        ({ row }) => liveVersions(row?.versions ?? [], clock.now()).length > 0
      )
      found.push(...live.map(({ key }) => bucketNameOf(key.bucket)))
      read += Math.max(1, slice.rows.length)
      from = slice.next
    }
    isComplete &&= from === null
    const weight = from === null ? 1 : trees.keysIn(partition) / read
    for (const bucket of found) counts.set(bucket, (counts.get(bucket) ?? 0) + weight)
  }
  const buckets = [...counts].slice(0, bucketsMax).map(([bucket, keys]) => ({ bucket, keys }))
  return { kind: 'bucketsCounted', buckets, isComplete: isComplete && counts.size <= bucketsMax }
}
