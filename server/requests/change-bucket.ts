import { AnnealError } from '../../core/errors.ts'
import type { Clock, Timers } from '../../core/ports.ts'
import { majority } from '../../ring/replication.ts'
import type { Ring } from '../../ring/ring.ts'
import type { BucketProperties, BucketRecord } from '../cluster/buckets/bucket-record.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { Config } from '../config/schema.ts'
import type { Peers } from '../peers/peers.ts'
import { type Reach, spread } from '../peers/spread-records.ts'
import type { Requests } from './open-requests.ts'

interface Coordinator {
  readonly cluster: ClusterState
  readonly peers: Peers
  readonly config: Config
  readonly clock: Clock
  readonly timers: Timers
  readonly requests: Requests
  readonly servesData: boolean
  checkDisk(): void
  written(work: Promise<void>): Promise<void>
}

/** A new generation also waits this long for the nodes that it does not need, so that `r=1` on them finds nothing old. */
const stragglersMs = 1000
const unchanged = 'the bucket was not changed; retry'

/**
 * Sets the named properties of a bucket, and resolves with the record that enough nodes now have on disk. Another type
 * starts a new generation, and is refused if the bucket has a key.
 *
 * Errors: `bucket_not_empty`, `not_ready`, `quorum_unavailable`, `overloaded`, `timeout`, `disk_full`, `bad_parameter`.
 */
export async function changeBucket(
  node: Coordinator,
  bucket: string,
  change: Partial<BucketProperties>
): Promise<BucketRecord> {
  const { cluster } = node
  const startedMs = node.clock.monotonic()
  const changesType = () => (change.type ?? typeNow()) !== typeNow()
  const typeNow = () => cluster.propertiesOf(bucket).type
  await catchUp(node, changesType())
  // If another client gives the bucket this type meanwhile, its first keys must be neither refused nor dropped.
  await node.requests.data.listInCurrentGeneration(bucket, async () => {
    if (!changesType() || !(await hasKeys(node, bucket))) return
    const message = `bucket ${JSON.stringify(bucket)} has keys of the type ${typeNow()}, so it cannot become ${change.type}: drop the bucket first, or use another one`
    throw new AnnealError('bucket_not_empty', message)
  })
  checkMayWrite(node, startedMs)
  const isNewGeneration = changesType()
  return replicate(node, bucket, cluster.setBucket(bucket, change), isNewGeneration)
}

/**
 * Drops the keys and properties of a bucket by starting its next generation. Each node deletes its rows in the background.
 *
 * Errors: `not_ready`, `quorum_unavailable`, `overloaded`, `disk_full`, `bad_parameter`.
 */
export async function dropBucket(node: Coordinator, bucket: string): Promise<BucketRecord> {
  const startedMs = node.clock.monotonic()
  await catchUp(node, true)
  checkMayWrite(node, startedMs)
  return replicate(node, bucket, node.cluster.dropBucket(bucket), true)
}

/**
 * Drops the keys of those buckets that have this type, and keeps their properties.
 *
 * Errors: as `dropBucket`, with `applied: "unknown"` once a new generation has begun.
 */
export async function emptyBuckets(
  node: Coordinator,
  buckets: readonly string[],
  type: BucketProperties['type']
): Promise<void> {
  const { cluster, clock } = node
  const startedMs = clock.monotonic()
  await catchUp(node, true)
  checkMayWrite(node, startedMs)
  const ofType = buckets.filter((bucket) => cluster.propertiesOf(bucket).type === type)
  try {
    await Promise.all(
      ofType.map((bucket) => replicate(node, bucket, cluster.emptyBucket(bucket), true))
    )
  } catch (thrown) {
    const { code, message } = AnnealError.from(thrown)
    throw new AnnealError(code, message, { applied: 'unknown' })
  }
}

/**
 * Fetches the changes that this node has missed. Otherwise a drop could start a generation that already exists, and would
 * leave its keys. It asks the nodes that the change will need, so a change that cannot succeed is not begun.
 */
async function catchUp(node: Coordinator, isNewGeneration: boolean): Promise<void> {
  // A member with a new disk knows no other members yet, and would be a majority by itself.
  if (!node.servesData) throw new AnnealError('not_ready', `the node is not ready: ${unchanged}`)
  const until = isNewGeneration ? meetsEveryMajority(node.cluster.ring) : 'majority'
  const reach = await spread(node, [], { until, timeoutMs: node.config.http.defaultTimeoutMs })
  if (!reach.isEnough) throw tooFew(node, reach, isNewGeneration, unchanged)
}

/** During a pause the client may have given up, repeated the call elsewhere, and written keys that this call would drop. */
function checkMayWrite(node: Coordinator, startedMs: number): void {
  node.checkDisk()
  if (!node.peers.wasPausedSince(startedMs)) return
  throw new AnnealError('overloaded', `the node was paused: ${unchanged}`)
}

/** Asks all replicas if it can, because a key that was written with `w=1` may be on one of them only. */
function hasKeys({ cluster, config, requests }: Coordinator, bucket: string): Promise<boolean> {
  const timeoutMs = config.http.defaultTimeoutMs
  const stored = cluster.storedBucketOf(bucket)
  return requests.listings
    .hasLiveKey(stored, { r: 'all', sloppy: false, timeoutMs: Math.min(timeoutMs, stragglersMs) })
    .catch(() => requests.listings.hasLiveKey(stored, { r: 'quorum', sloppy: false, timeoutMs }))
}

async function replicate(
  node: Coordinator,
  bucket: string,
  record: BucketRecord,
  isNewGeneration: boolean
): Promise<BucketRecord> {
  const { cluster, config } = node
  await node.written(cluster.table.persisted)
  const reach = await spread(node, [cluster.buckets.encode(bucket, record)], {
    until: isNewGeneration ? meetsEveryMajority(cluster.ring) : 'majority',
    // A second client that asks for the same type must not return before the first one's generation has spread.
    stragglersMs: isNewGeneration || record.properties.type !== 'siblings' ? stragglersMs : 0,
    timeoutMs: config.http.defaultTimeoutMs
  })
  if (reach.isEnough) return cluster.buckets.get(bucket) ?? record
  throw tooFew(node, reach, isNewGeneration, 'the change may still spread; retry to be sure')
}

/**
 * Returns the test for the nodes that have a new generation: the others form no majority of any partition's replicas, not
 * even within one region. A write with a majority then meets a replica that refuses the old generation.
 */
function meetsEveryMajority(ring: Ring): (unreached: ReadonlySet<string>) => boolean {
  const layouts = [...ring.inForce, ...(ring.filling === null ? [] : [ring.filling])]
  const groups = layouts.flatMap(({ members, replication, replicas }) => {
    const regions = new Map(members.map(({ id, region }) => [id, region]))
    const regionOf = (id: string) => ('n' in replication ? '' : regions.get(id))
    return replicas.flatMap((ids) => [...Map.groupBy(ids, regionOf).values()])
  })
  return (unreached) =>
    groups.every((ids) => ids.filter((id) => unreached.has(id)).length < majority(ids.length))
}

function tooFew(node: Coordinator, reach: Reach, isNewGeneration: boolean, outcome: string) {
  const { asked, needed, answered, unreached, mayBeEnough } = reach
  const need = isNewGeneration
    ? "a drop or a new type needs a majority of the nodes and of each partition's replicas"
    : `a change of a bucket needs ${needed}`
  const message = `${answered} of ${asked} nodes answered (missing: ${unreached.join(', ')}), and ${need}: ${outcome}`
  const code = mayBeEnough || node.peers.wasPaused ? 'overloaded' : 'quorum_unavailable'
  return new AnnealError(code, message, { needed, answered, asked })
}
