/**
 * Chooses the fallbacks of reads and writes: the next healthy nodes of the preference list take the
 * place of unreachable replicas (Dynamo's sloppy quorum, DeCandia et al. 2007, section 4.6).
 */

import type { ReplicaFilter } from '../../ring/quorum.ts'
import type { Ring } from '../../ring/ring.ts'
import type { BucketType } from '../../storage/rows/stored-bucket.ts'
import type { CoordinatorContext } from './coordinator-context.ts'

/** Where the nodes are. `regionOf` is the same for all nodes unless replicas are counted by region. */
type Places = Pick<Ring, 'hostOf' | 'regionOf'>

/**
 * The unused fallbacks of one request. A quorum counts distinct hosts, or one broken disk could lose a write that two
 * nodes have confirmed. So each host gives one fallback, and the host of a replica gives one only for that replica.
 */
export class Fallbacks {
  #unused: readonly string[]
  readonly #replicas: readonly string[]
  readonly #places: Places

  constructor(nodes: readonly string[], replicas: readonly string[], places: Places) {
    this.#unused = nodes
    this.#replicas = replicas
    this.#places = places
  }

  static of(context: CoordinatorContext, partition: number, isHealthy: ReplicaFilter): Fallbacks {
    const nodes = fallbackCandidates(context, partition).filter(isHealthy)
    const { ring } = context.cluster
    const places = { hostOf: ring.hostOf, regionOf: context.regionOf }
    return new Fallbacks(nodes, ring.replicas(partition), places)
  }

  /** Takes the next fallback for the replica; null if none is left. */
  take(replica: string): string | null {
    const node = this.#unused.find((id) => this.#mayReplace(id, replica))
    if (node !== undefined) this.#useHostOf(node)
    return node ?? null
  }

  /** Takes `node` for the first of `replicas` that it may replace, and returns that replica. */
  takeNode(node: string, replicas: readonly string[]): string | null {
    const replica = replicas.find((id) => this.#mayReplace(node, id))
    if (replica === undefined || !this.#unused.includes(node)) return null
    this.#useHostOf(node)
    return replica
  }

  /** A fallback must be in the region of its replica. Otherwise it would count for the quorum of a region that lacks the write. */
  #mayReplace(node: string, replica: string): boolean {
    const { hostOf, regionOf } = this.#places
    const host = hostOf(node)
    const isFree = host === hostOf(replica) || !this.#replicas.some((id) => hostOf(id) === host)
    return isFree && regionOf(node) === regionOf(replica)
  }

  #useHostOf(node: string): void {
    const { hostOf } = this.#places
    this.#unused = this.#unused.filter((id) => hostOf(id) !== hostOf(node))
  }
}

/**
 * Whether a fallback may coordinate a write that reaches no replica. No replica knows of such a write. So the tombstones of
 * `lww` keys and of documents, which also beat writes that they do not name, must wait while any fallback is down. A large
 * cluster, in which some member is always down, refuses those writes instead.
 */
export function mayFallbackCoordinate({ isLarge }: Ring, type: BucketType): boolean {
  return !isLarge || type === 'siblings'
}

/** The partition's preference list without its replicas. */
export function fallbackCandidates(
  { cluster: { ring } }: CoordinatorContext,
  partition: number
): string[] {
  return ring.preferenceList(partition).slice(ring.replicas(partition).length)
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
  { acceptsWrites, isRunning }: Record<'acceptsWrites' | 'isRunning', ReplicaFilter>,
  unused: Fallbacks | null,
  coordinator: string | null
): FallbackPlan {
  const down = replicas.filter((replica) => !acceptsWrites(replica))
  const upLast = [...down.filter((id) => !isRunning(id)), ...replicas.filter(acceptsWrites)]
  const own = coordinator === null || unused === null ? null : unused.takeNode(coordinator, upLast)
  const fallbacks = new Map<string, string>()
  const kept: string[] = []
  for (const replica of down) {
    if (replica === own) continue
    const node = isRunning(replica) ? null : (unused?.take(replica) ?? null)
    if (node === null) kept.push(replica)
    else fallbacks.set(replica, node)
  }
  if (coordinator !== null && own === null && kept.length === 0) kept.push(...upLast.slice(0, 1))
  return { down, fallbacks, own, kept, unused }
}
