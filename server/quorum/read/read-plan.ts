import { isMetBy, type Quorum } from '../../../ring/quorum.ts'
import type { Ring } from '../../../ring/ring.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import type { QuorumSpec } from '../../cluster/cluster-metadata.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { shortfall } from '../quorum.ts'
import { quorumUnavailable } from '../quorum-errors.ts'
import { Fallbacks } from '../sloppy-quorum.ts'
import { hintHoldersOf } from './hint-holders.ts'

/** Decides which nodes one read asks, and in which order. */
export class ReadPlan {
  /** The replicas of the key, the fastest first. */
  readonly replicas: readonly string[]
  readonly quorum: Quorum
  readonly ring: Ring
  readonly hintHolders: ReadonlyMap<string, readonly string[]> | null
  readonly #context: CoordinatorContext
  readonly #key: ObjectKey
  readonly #sloppy: boolean
  /** This field and the next are null until a replica is unreachable. A replica gets at most one fallback. */
  #unused: Fallbacks | null = null
  #fallbackOf: Map<string, string> | null = null

  /** Errors: `bad_parameter`; `quorum_unavailable` if too few nodes are up. */
  constructor(context: CoordinatorContext, key: ObjectKey, r: QuorumSpec, sloppy: boolean) {
    this.#context = context
    this.#key = key
    this.#sloppy = sloppy && context.hints !== null
    this.ring = context.cluster.ring
    const partition = context.partitionOf(key)
    this.hintHolders = hintHoldersOf(context, partition)
    const replicas = this.ring.replicas(partition)
    this.replicas = cheapestFirst(replicas, (id) => this.#costOf(id))
    this.quorum = context.routes.quorumOf(context, 'r', r, partition)
    for (const replica of replicas) if (!context.isUp(replica)) this.assignFallback(replica)
    const canAnswer = (id: string) => context.isUp(id) || this.hasFallback(id)
    if (isMetBy(this.quorum, canAnswer)) return
    throw quorumUnavailable(context, 'read', this.replicas, shortfall(this.quorum, canAnswer))
  }

  /** The node that answers for the replica: its fallback if it has one, otherwise itself. */
  nodeFor(replica: string): string {
    return this.#fallbackOf?.get(replica) ?? replica
  }

  /** The last replica, if this node and the peers that get a message in this tick anyway make a quorum without it. */
  spare(): string | null {
    const { selfId, peers } = this.#context
    const last = this.replicas.at(-1) ?? null
    const isPrompt = (id: string) => id !== last && (id === selfId || peers.hasOpenBatch(id))
    return isMetBy(this.quorum, isPrompt) ? last : null
  }

  hasFallback(replica: string): boolean {
    return this.nodeFor(replica) !== replica
  }

  /** Tries to assign a fallback to the replica, and returns whether that succeeded. */
  assignFallback(replica: string): boolean {
    if (!this.#sloppy || this.hasFallback(replica)) return false
    this.#unused ??= Fallbacks.of(this.#context, this.#key, this.#context.isUp)
    this.#fallbackOf ??= new Map()
    this.#fallbackOf.set(replica, this.#unused.take(replica) ?? replica)
    return this.hasFallback(replica)
  }

  /**
   * Ranks a replica: this node comes first, then its region, then other regions, then a replica that is down. Pending hints cost one more round
   * trip. Within the region, the reads of one tick prefer the same peers, because a message costs more than several
   * reads in it.
   */
  #costOf(replica: string): number {
    const { selfId, region, regionOf, peers, isUp } = this.#context
    if (!isUp(replica)) return 6
    const isNear = replica === selfId || regionOf(replica) === region
    if (this.hintHolders?.has(replica)) return isNear ? 3 : 5
    if (replica === selfId) return 0
    if (!isNear) return 4
    return peers.hasOpenBatch(replica) ? 1 : 2
  }
}

/** A stable insertion sort, which asks for each cost once. */
function cheapestFirst(ids: readonly string[], costOf: (id: string) => number): string[] {
  const sorted = ids.slice()
  const costs = ids.map(costOf)
  for (let next = 1; next < ids.length; next++) {
    const id = ids[next] ?? ''
    const cost = costs[next] ?? 0
    let at = next
    for (; at > 0 && (costs[at - 1] ?? 0) > cost; at--) {
      sorted[at] = sorted[at - 1] ?? ''
      costs[at] = costs[at - 1] ?? 0
    }
    sorted[at] = id
    costs[at] = cost
  }
  return sorted
}
