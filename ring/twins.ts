import { allPartitions, type Ring } from './ring.ts'

/**
 * Lists the twins of a member: the replicas that hold exactly its partitions, so that it can be cloned from them. The member
 * may still be pending, as a replacement is, but a twin counts in every partition. A member without partitions has no twin.
 */
export function twinsOf(
  ring: Pick<Ring, 'partitions' | 'replicas' | 'holds'>,
  id: string
): string[] {
  const partitions = allPartitions(ring)
  const first = partitions.find((partition) => ring.holds(partition, id))
  if (first === undefined) return []
  const isTwin = (other: string) =>
    partitions.every((partition) =>
      ring.holds(partition, id)
        ? ring.replicas(partition).includes(other)
        : !ring.holds(partition, other)
    )
  return ring.replicas(first).filter((other) => other !== id && isTwin(other))
}
