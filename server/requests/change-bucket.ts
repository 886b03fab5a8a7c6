import { AnnealError } from '../../core/errors.ts'
import { majority } from '../../ring/bucket-record.ts'
import type { BucketProperties } from '../../ring/cluster-metadata.ts'
import type { Node } from '../node/node.ts'

/**
 * Answers once a majority of the members have the new properties on disk. One of them may have known of a change that this
 * node had not heard of, and that stands above it: then it is made once more, above that one. Not where this process has
 * stalled meanwhile, and the other change may be the newer one.
 */
export async function changeBucket(
  node: Node,
  bucket: string,
  properties: BucketProperties | null
): Promise<void> {
  const startedMs = node.clock.monotonic()
  await changeOnce(node, bucket, properties)
  if (node.peers.hasStalledSince(startedMs)) return
  const { writer } = node.cluster.metadata.buckets.get(bucket) ?? {}
  if (writer !== node.id) await changeOnce(node, bucket, properties)
}

async function changeOnce(
  node: Node,
  bucket: string,
  properties: BucketProperties | null
): Promise<void> {
  const { cluster, peers, config } = node
  node.checkDisk()
  cluster.setBucket(bucket, properties)
  await node.written(cluster.persisted)
  const { others } = cluster
  const members = others.length + 1
  const needed = majority(members)
  const timeoutMs = config.http.defaultTimeoutMs
  const answered = await peers.spreadBucket(
    bucket,
    others.map(({ id }) => id),
    needed - 1,
    timeoutMs
  )
  if (answered + 1 >= needed) return
  throw new AnnealError(
    'quorum_unavailable',
    `the properties of the bucket reached ${answered + 1} of ${members} nodes and need ${needed}; they may still spread`,
    {
      needed,
      answered: answered + 1,
      asked: members
    }
  )
}
