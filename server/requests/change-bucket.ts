import { AnnealError } from '../../core/errors.ts'
import type { Clock } from '../../core/ports.ts'
import {
  type BucketProperties,
  type BucketRecord,
  majority
} from '../cluster/buckets/bucket-record.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { Config } from '../config/schema.ts'
import type { Peers } from '../peers/peers.ts'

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
  properties: BucketProperties | null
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
    await node.written(cluster.persisted)
    await replicate(node, bucket, record)
    return record
  }
  const startedMs = clock.monotonic()
  const record = await write()
  if (cluster.metadata.buckets.get(bucket) === record) return record
  // During a pause the client may have given up and made the other change itself.
  if (!peers.wasPausedSince(startedMs)) return write()
  throw new AnnealError(
    'overloaded',
    'the node was paused and another change of the bucket took precedence; retry'
  )
}

/** Resets a bucket. Stores no record for an unknown bucket, unless this node may have missed it. */
export async function resetBucket(node: Coordinator, bucket: string): Promise<void> {
  const { cluster, peers } = node
  const isConnected = node.servesData && cluster.others.every(({ id }) => peers.isUp(id))
  if (isConnected && cluster.metadata.buckets.get(bucket) === undefined) return
  await changeBucket(node, bucket, null)
}

function replicate(
  { cluster, peers, config }: Coordinator,
  bucket: string,
  { version }: BucketRecord
): Promise<void> {
  const { memberIds } = cluster.ring
  const others = cluster.others.filter(({ id }) => memberIds.includes(id))
  const metadata = { ...cluster.metadata, buckets: cluster.metadata.buckets.pick([bucket]) }
  const request = { kind: 'gossip', metadata, knownDigest: '' } as const
  const asked = memberIds.length
  const needed = majority(asked)
  let answered = asked - others.length
  let slow = 0
  let outstanding = others.length
  return new Promise((resolve, reject) => {
    if (answered >= needed) resolve()
    for (const { id } of others) {
      peers.request(id, 'small', request, config.http.defaultTimeoutMs, (outcome) => {
        if (outcome.kind === 'gossiped' && outcome.metadata && cluster.merge(outcome.metadata)) {
          // A cluster with data ignores the buckets of a node that has not joined it yet.
          if ((outcome.metadata.buckets.get(bucket)?.version ?? 0) >= version) answered++
        } else if (outcome.kind === 'noResponse' && peers.isUp(id)) slow++
        if (answered >= needed) return resolve()
        if (--outstanding > 0) return
        const code =
          answered + slow >= needed || peers.wasPaused ? 'overloaded' : 'quorum_unavailable'
        const message = `the bucket properties reached ${answered} of ${asked} nodes and need ${needed}; they may still spread, retry to be sure`
        reject(new AnnealError(code, message, { needed, answered, asked }))
      })
    }
  })
}
