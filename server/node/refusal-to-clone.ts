import { amount, names } from '../../core/wording.ts'
import { allPartitions } from '../../ring/ring.ts'
import { twinsOf } from '../../ring/twins.ts'
import type { Node } from './node.ts'

/**
 * Says why the receiver must not copy this node's database now, and what to do. Returns undefined if it may. Ask before
 * the files are opened.
 *
 * Only the watermarks of the other replicas reveal that this node's disk has gone back. Without them:
 *
 * 1. A's disk goes back to a value that has been deleted and collected, while B is down.
 * 2. C becomes a clone of A.
 * 3. A and C serve the value until B returns.
 *
 * The receiver and a dead replica have no watermarks to tell, so this node does not wait for them.
 */
export function refusalToClone(
  { id, cluster, lifecycle, replica }: Pick<Node, 'id' | 'cluster' | 'lifecycle' | 'replica'>,
  receiverId: string
): string | undefined {
  const { ring } = cluster
  const retry = 'try again later, or clone from another twin'
  if (!lifecycle.isReady)
    return `node ${id} is not ready (${lifecycle.unreadiness || 'it is stopping'}); ${retry}`
  if (!twinsOf(ring, receiverId).includes(id))
    return `node ${id} is no twin of ${receiverId}, because the two do not hold the same partitions; if ${receiverId} is a replacement, commit that change first, and if it has no twin, start it empty`
  const partitions = allPartitions(ring).filter((partition) => ring.holds(partition, id))
  const excused = [id, receiverId, ...(cluster.newestLayout?.dead ?? [])]
  const replicas = new Set(partitions.flatMap((partition) => ring.replicas(partition)))
  const unheard = [...replicas].filter(
    (other) => !excused.includes(other) && !replica.startupGate.hasHeard(other)
  )
  if (unheard.length > 0)
    return `node ${id} has not heard from ${names(unheard.sort())} since its start, so it cannot tell whether its disk is an old copy; bring back ${names(unheard)}, or start ${receiverId} empty`
  const unfit = partitions.filter((partition) => !replica.standings.may('fill', partition))
  if (unfit.length === 0) return undefined
  return `node ${id} is still catching up in ${amount(unfit.length, 'partition')}, and may hold deleted values; ${retry}`
}
