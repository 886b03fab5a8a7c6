import { isDeepStrictEqual } from 'node:util'
import { AnnealError } from '../../core/errors.ts'
import type { Clock } from '../../core/ports.ts'
import type { BucketProperties, BucketRecord } from '../cluster/buckets/bucket-record.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { Config } from '../config/schema.ts'
import type { Peers } from '../peers/peers.ts'
import { spread } from '../peers/spread-records.ts'

interface Coordinator {
  readonly cluster: ClusterState
  readonly peers: Peers
  readonly config: Config
  readonly clock: Clock
  readonly servesData: boolean
  checkDisk(): void
  written(work: Promise<void>): Promise<void>
}

/**
 * Sets the properties of a bucket and resolves with its record once a majority of the members has
 * it on disk. If a member holds a greater record that this node had missed, a second round
 * supersedes that record.
 *
 * Errors: `not_ready`, `quorum_unavailable`, `overloaded`, `disk_full`, `bad_parameter`.
 */
export async function changeBucket(
  node: Coordinator,
  bucket: string,
  properties: Partial<BucketProperties>
): Promise<BucketRecord> {
  // A member with a new disk knows no other members yet, and would be a majority by itself.
  if (!node.servesData) {
    throw new AnnealError(
      'not_ready',
      'the node is not ready and did not change the bucket; retry, or use another node'
    )
  }
  const { cluster, peers, clock } = node
  const write = async () => {
    node.checkDisk()
    const record = cluster.setBucket(bucket, properties)
    await node.written(cluster.table.persisted)
    await replicate(node, bucket, record)
    return record
  }
  const startedMs = clock.monotonic()
  const record = await write()
  if (isDeepStrictEqual(cluster.buckets.get(bucket), record)) return record
  // During a pause the client may have given up and made the other change itself.
  if (!peers.wasPausedSince(startedMs)) return write()
  throw new AnnealError(
    'overloaded',
    'the node was paused and another change of the bucket took precedence; retry'
  )
}

/**
 * Resets a bucket. Stores no record for a bucket that no node knows. This node first fetches the records of all others,
 * because a change through another node is confirmed by a majority and may not have arrived here yet.
 */
export async function resetBucket(node: Coordinator, bucket: string): Promise<void> {
  const isUnknown = () => node.cluster.buckets.get(bucket) === undefined
  if (node.servesData && isUnknown()) {
    // The other half of the timeout is left for the change.
    const timeoutMs = node.config.http.defaultTimeoutMs / 2
    const { unreached } = await spread(node, [], { until: 'all', timeoutMs })
    if (unreached.length === 0 && isUnknown()) return
  }
  await changeBucket(node, bucket, { ttlSeconds: null, r: null, w: null })
}

async function replicate(node: Coordinator, bucket: string, record: BucketRecord): Promise<void> {
  const records = [node.cluster.buckets.encode(bucket, record)]
  const options = { until: 'majority', timeoutMs: node.config.http.defaultTimeoutMs } as const
  const { asked, needed, answered, slow } = await spread(node, records, options)
  if (answered >= needed) return
  const isLate = answered + slow >= needed || node.peers.wasPaused
  const message = `the bucket properties reached ${answered} of ${asked} nodes and need ${needed}; they may still spread, retry to be sure`
  throw new AnnealError(isLate ? 'overloaded' : 'quorum_unavailable', message, {
    needed,
    answered,
    asked
  })
}
