/**
 * Chooses the fallbacks of reads and writes: the next healthy nodes of the preference list take the
 * place of unreachable replicas (Dynamo's sloppy quorum, DeCandia et al. 2007, section 4.6).
 */
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { CoordinatorContext } from './coordinator-context.ts'
import type { ReplicaFilter } from './quorum.ts'

/** The unused fallbacks of one request. Each is used once, so a quorum counts distinct nodes. */
export class Fallbacks {
  readonly #unused: string[]
  readonly #mayReplace: (node: string, replica: string) => boolean

  constructor(nodes: readonly string[], mayReplace: (node: string, replica: string) => boolean) {
    this.#unused = [...nodes]
    this.#mayReplace = mayReplace
  }

  static of(context: CoordinatorContext, key: ObjectKey, isHealthy: ReplicaFilter): Fallbacks {
    return Fallbacks.ofPartition(context, context.partitionOf(key), isHealthy)
  }

  static ofPartition(
    context: CoordinatorContext,
    partition: number,
    isHealthy: ReplicaFilter
  ): Fallbacks {
    const nodes = candidatesIn(context, partition).filter(isHealthy)
    return new Fallbacks(nodes, (node, replica) => mayReplace(context, node, replica))
  }

  /** Takes the next fallback for the replica; null if none is left. */
  take(replica: string): string | null {
    const at = this.#unused.findIndex((node) => this.#mayReplace(node, replica))
    return at < 0 ? null : (this.#unused.splice(at, 1)[0] ?? null)
  }

  /** Takes `node` for the first of `replicas` that it may replace, and returns that replica. */
  takeNode(node: string, replicas: readonly string[]): string | null {
    const replica = replicas.find((id) => this.#mayReplace(node, id))
    const at = this.#unused.indexOf(node)
    if (replica === undefined || at < 0) return null
    this.#unused.splice(at, 1)
    return replica
  }
}

/** The key's preference list without its replicas. */
export function fallbackCandidates(context: CoordinatorContext, key: ObjectKey): string[] {
  return candidatesIn(context, context.partitionOf(key))
}

function candidatesIn({ cluster: { ring } }: CoordinatorContext, partition: number): string[] {
  return ring.preferenceList(partition).slice(ring.replicas(partition).length)
}

/**
 * Whether the node may be a fallback for the replica. A fallback in another region may not, because it would count for the
 * quorum of a region that lacks the write.
 */
export function mayReplace(context: CoordinatorContext, node: string, replica: string): boolean {
  const { cluster, regionOf } = context
  return 'n' in cluster.ring.replication || regionOf(node) === regionOf(replica)
}

/** Which nodes store the hints for the replicas that cannot accept a write when it starts. */
export interface FallbackPlan {
  readonly down: readonly string[]
  /** Maps a replica to the peer that stores its hint and counts in its place. */
  readonly fallbacks: ReadonlyMap<string, string>
  /** The replica in whose place the coordinator counts, if the coordinator is a fallback. */
  readonly own: string | null
  /** Replicas without a fallback. The coordinator stores their hints, which do not count. */
  readonly kept: readonly string[]
  /** Null for a strict quorum. */
  readonly unused: Fallbacks | null
}

/**
 * Assigns a fallback to each replica that is down. A replica that is up but refuses writes gets
 * none: reads still ask that replica, and would not ask its fallback.
 *
 * `coordinator` is this node's id if it is not a replica. It then always stores a hint, because a
 * new version must be stored on its coordinator.
 */
export function planFallbacks(
  replicas: readonly string[],
  { acceptsWrites, isUp }: Record<'acceptsWrites' | 'isUp', ReplicaFilter>,
  unused: Fallbacks | null,
  coordinator: string | null
): FallbackPlan {
  const down = replicas.filter((replica) => !acceptsWrites(replica))
  const upLast = [...down.filter((id) => !isUp(id)), ...replicas.filter(acceptsWrites)]
  const own = coordinator === null || unused === null ? null : unused.takeNode(coordinator, upLast)
  const fallbacks = new Map<string, string>()
  const kept: string[] = []
  for (const replica of down) {
    if (replica === own) continue
    const node = isUp(replica) ? null : (unused?.take(replica) ?? null)
    if (node === null) kept.push(replica)
    else fallbacks.set(replica, node)
  }
  if (coordinator !== null && own === null && kept.length === 0) kept.push(...upLast.slice(0, 1))
  return { down, fallbacks, own, kept, unused }
}
