import { majority } from '../../ring/quorum.ts'
import { type QuorumSpec, replicaCount } from '../../ring/replication.ts'
import { isUnusedDatabase } from '../cluster/buckets/database-buckets.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import type { RequestOptions } from './data-request.ts'
import { quorumSpecFor } from './quorum-keys.ts'

/**
 * Raises the quorums of a request to a majority of all regions if its bucket `isUnusedDatabase`. Any other request is returned as it
 * is. Call it in each attempt, because the next generation of the bucket may have another type.
 */
export function withDatabaseQuorums<Request extends RequestOptions>(
  context: Pick<CoordinatorContext, 'cluster' | 'config'>,
  bucket: string,
  request: Request
): Request {
  const { cluster } = context
  const { replication } = cluster.ring
  if (replication.size === 1 || !isUnusedDatabase(bucket, cluster.propertiesOf(bucket).type))
    return request
  const raised = (name: 'r' | 'w'): QuorumSpec => {
    const spec = quorumSpecFor(context, name, bucket, request)
    const isFew =
      typeof spec === 'number' && spec >= 1 && spec < majority(replicaCount(replication))
    return isFew || spec === 'one' || spec === 'local_quorum' || spec === 'available'
      ? 'quorum'
      : spec
  }
  return { ...request, r: raised('r'), w: raised('w') }
}
