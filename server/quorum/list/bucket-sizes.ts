import { asBuffer, compareBytes, equalBytes, noBytes } from '../../../core/bytes.ts'
import { checkInput, logIfBug } from '../../../core/errors.ts'
import { listLimitMax } from '../../../core/limits.ts'
import { distinct } from '../../../core/lists.ts'
import { allPartitions } from '../../../ring/ring.ts'
import type { CountSlice } from '../../../storage/counts/bucket-counts.ts'
import { addCount, type Count, noCount } from '../../../storage/counts/count-table.ts'
import type { NameRange } from '../../../storage/counts/stored-counts.ts'
import { rowAfter } from '../../../storage/rows/keys.ts'
import { bucketNameOf, nameBytesOf } from '../../../storage/rows/stored-bucket.ts'
import type { BucketsCounted, CountBucketsRequest } from '../../peers/requests.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { fitInListing } from './local-scan.ts'

/** Whether a copy is known to lack rows. */
export type IsLacking = (node: string, partition: number) => boolean

/** The buckets to count: the first names of a range, or a list of names. */
export type CountedNames = NameRange | { readonly list: readonly Uint8Array[] }

export interface BucketSizes {
  /** By name, for the current generations that have keys. */
  readonly sizes: ReadonlyMap<string, Count>
  /** The name at which to continue; null at the end of the range. */
  readonly next: Buffer | null
  /** Some partition has no replica that answered, or one whose counts are in doubt. */
  readonly isEstimate: boolean
  /** The partitions without a replica that answered, in ascending order. */
  readonly uncounted: readonly number[]
}

/** The most names that one node reads for one request. */
const namesPerRequest = 2000
/** The most names in a list. Each costs a read of its own. */
export const listedNamesMax = 100
/** How long a replica may take, beside its round trip, before the next one counts its partitions. */
const patienceMs = 1000

/** Adds up the counters of one replica of each partition, preferably a near one. It does not throw. */
export async function sumBucketSizes(
  context: CoordinatorContext,
  names: CountedNames,
  isLacking: IsLacking
): Promise<BucketSizes> {
  const { cluster, isRunning, health, selfId } = context
  const { ring } = cluster
  const failed = new Set<string>()
  /** For each partition that is not counted yet, the replicas that were not asked. */
  const spares = new Map<number, string[]>()
  for (const partition of allPartitions(ring)) {
    // Each term outweighs all later ones together.
    const costOf = (id: string) =>
      8 * Number(!health.isWithinReach(id)) +
      4 * Number(isLacking(id, partition)) +
      2 * Number(cluster.isFar(id)) +
      Number(id !== selfId)
    const running = ring.replicas(partition).filter(isRunning)
    spares.set(
      partition,
      running.sort((a, b) => costOf(a) - costOf(b))
    )
  }
  const takeSpare = (partition: number) => {
    const [id, ...others] = (spares.get(partition) ?? []).filter((one) => !failed.has(one))
    spares.set(partition, others)
    return id
  }
  const answers: BucketsCounted[] = []
  const ask = async ([id, partitions]: [string | undefined, number[]]) => {
    if (id === undefined) return
    const answer = await askNode(context, id, names, partitions)
    if (answer === null) failed.add(id)
    else answers.push(answer)
    for (const partition of answer?.partitions ?? []) spares.delete(partition)
  }
  while (spares.values().some((ids) => ids.length > 0)) {
    await Promise.all([...Map.groupBy([...spares.keys()], takeSpare)].map(ask))
  }
  const isEstimate = spares.size > 0 || answers.some((answer) => answer.isEstimate)
  return { ...addUp(context, answers), isEstimate, uncounted: [...spares.keys()] }
}

/** Returns the sizes of this node's copies of the first buckets. It asks no peer, and is empty if the counters cannot be read. */
export async function localBucketSizes(context: CoordinatorContext): Promise<BucketSizes['sizes']> {
  const partitions = new Set(allPartitions(context.cluster.ring))
  const slice = await context.counts
    .read({ from: noBytes, to: null }, namesPerRequest, partitions)
    .catch(() => null)
  return addUp(context, [{ buckets: slice?.counts ?? [], next: noBytes }]).sizes
}

/** Answers a request from this node's counters. It omits the partitions that this node may not serve. */
export async function countBuckets(
  { counts, cluster, standings }: CoordinatorContext,
  request: CountBucketsRequest,
  peer: string | null
): Promise<BucketsCounted> {
  const known = distinct(request.partitions).filter(
    (partition) => partition < cluster.ring.partitions
  )
  await Promise.all(known.flatMap((partition) => standings.startupWait(partition, peer) ?? []))
  const partitions = known.filter((partition) => standings.may('serve', partition, peer))
  const isEstimate = partitions.some((partition) => counts.doubted.has(partition))
  const slice = await readCounts(counts, request, new Set(partitions))
  // The names can be so long that they exceed a message.
  const named = slice.counts.map((count) => ({ count, name: nameBytesOf(count.bucket) }))
  named.sort((a, b) => compareBytes(a.name, b.name))
  const fitting = fitInListing(named, ({ name }) => name)
  return {
    kind: 'bucketsCounted',
    buckets: fitting.map(({ count }) => count),
    next: named[fitting.length]?.name ?? slice.next ?? noBytes,
    partitions,
    isEstimate
  }
}

async function readCounts(
  counts: CoordinatorContext['counts'],
  { from, to, limit, names }: CountBucketsRequest,
  partitions: ReadonlySet<number>
): Promise<CountSlice> {
  if (names.length === 0) {
    const range = { from, to: to.length === 0 ? null : to }
    return counts.read(range, Math.max(1, Math.min(limit, listLimitMax)), partitions)
  }
  checkInput(names.length <= listedNamesMax, 'a request to count too many buckets')
  const slices = await Promise.all(
    names.map((name) => counts.read({ from: name, to: rowAfter(name) }, 1, partitions))
  )
  return { counts: slices.flatMap((slice) => slice.counts), next: null }
}

/** Resolves with null if the node gives no valid answer in time. */
async function askNode(
  context: CoordinatorContext,
  id: string,
  names: CountedNames,
  partitions: readonly number[]
): Promise<BucketsCounted | null> {
  const { selfId, peers } = context
  const { from, to } = 'list' in names ? { from: noBytes, to: null } : names
  const request = {
    kind: 'countBuckets',
    from,
    to: to ?? noBytes,
    names: 'list' in names ? names.list : [],
    limit: namesPerRequest,
    partitions
  } as const
  if (id === selfId)
    return countBuckets(context, request, null).catch((thrown) => {
      logIfBug(context.log, thrown)
      return null
    })
  const outcome = await peers.ask(id, 'bulk', request, patienceMs + peers.roundTripTo(id).boundMs)
  if (outcome.kind !== 'bucketsCounted') return null
  return outcome.next.length === 0 || compareBytes(outcome.next, from) > 0 ? outcome : null
}

/** Sums the names that all answers cover. Rows of a dropped generation are counted until they are deleted, and left out here. */
function addUp(
  { cluster }: CoordinatorContext,
  answers: readonly Pick<BucketsCounted, 'buckets' | 'next'>[]
) {
  const ends = answers.map(({ next }) => asBuffer(next)).filter((end) => end.length > 0)
  const [next = null] = ends.sort(compareBytes)
  const sizes = new Map<string, Count>()
  for (const { bucket, keys, expiring, bytes } of answers.flatMap(({ buckets }) => buckets)) {
    const name = bucketNameOf(bucket)
    if (next !== null && compareBytes(nameBytesOf(bucket), next) >= 0) continue
    // A count that is in doubt can be negative.
    if (!(keys > 0 && equalBytes(bucket, cluster.storedBucketOf(name)))) continue
    const count = { keys, expiring: Math.max(0, expiring), bytes: Math.max(0, bytes) }
    sizes.set(name, addCount(count, sizes.get(name) ?? noCount))
  }
  return { sizes, next }
}
