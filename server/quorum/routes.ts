import type { Quorum } from '../../ring/quorum.ts'
import type { ClusterMetadata, QuorumSpec } from '../cluster/cluster-metadata.ts'
import { type QuorumContext, resolveQuorum } from './quorum.ts'

/** Remembers the quorum of each partition for each `r` and `w`, until the ring or a member's record changes. */
export class Routes {
  #metadata: ClusterMetadata | null = null
  /** By `r` or `w`, then by partition. Only valid values enter, so the map is bounded. */
  readonly #quorums = new Map<QuorumSpec, Map<number, Quorum>>()

  /** As `resolveQuorum`, for the replicas of the current ring in their own order. Only the quorums of this node's region are remembered. */
  quorumOf(
    context: QuorumContext,
    parameter: 'r' | 'w',
    spec: QuorumSpec,
    partition: number,
    localRegion = context.region
  ): Quorum {
    const { metadata, ring } = context.cluster
    if (localRegion !== context.region)
      return resolveQuorum(
        context,
        parameter,
        spec,
        partition,
        ring.replicas(partition),
        localRegion
      )
    if (metadata !== this.#metadata) this.#quorums.clear()
    this.#metadata = metadata
    const byPartition = this.#quorums.get(spec)
    const known = byPartition?.get(partition)
    if (known !== undefined) return known
    const quorum = resolveQuorum(context, parameter, spec, partition, ring.replicas(partition))
    this.#quorums.set(spec, (byPartition ?? new Map()).set(partition, quorum))
    return quorum
  }
}
