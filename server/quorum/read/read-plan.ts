import { isMetBy, type Quorum } from '../../../ring/quorum.ts'
import type { QuorumSpec } from '../../../ring/replication.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { resolveQuorum, shortfall } from '../quorum.ts'
import { quorumUnavailable } from '../quorum-errors.ts'
import { Fallbacks } from '../sloppy-quorum.ts'
import { hintHoldersOf } from './hint-holders.ts'

/** The order in which a read asks replicas. Pending hints cost one more round trip. */
const costs = { self: 0, batched: 1, near: 2, nearHinted: 3, far: 4, farHinted: 5, down: 6 }

/** Decides which nodes one read asks, and in which order. */
export class ReadPlan {
  /** The replicas of the key, the fastest first. */
  readonly replicas: readonly string[]
  readonly quorum: Quorum
  /** By replica: the nodes that may hold hints for it. */
  readonly hintHolders: ReadonlyMap<string, readonly string[]>
  readonly #context: CoordinatorContext
  readonly #partition: number
  readonly #sloppy: boolean
  #unused: Fallbacks | null = null
  /** A replica gets at most one fallback. */
  readonly #fallbackOf = new Map<string, string>()

  /** Errors: `bad_parameter`; `quorum_unavailable` if too few nodes are up. */
  constructor(context: CoordinatorContext, key: ObjectKey, r: QuorumSpec, sloppy: boolean) {
    this.#context = context
    this.#sloppy = sloppy && context.hints !== null
    const partition = context.partitionOf(key)
    this.#partition = partition
    this.hintHolders = hintHoldersOf(context, partition)
    const replicas = context.cluster.ring.replicas(partition)
    this.replicas = replicas.toSorted((a, b) => this.#costOf(a) - this.#costOf(b))
    this.quorum = resolveQuorum(context, 'r', r, partition)
    for (const replica of replicas) if (!context.isRunning(replica)) this.assignFallback(replica)
    const canAnswer = (id: string) => context.isRunning(id) || this.hasFallback(id)
    if (isMetBy(this.quorum, canAnswer)) return
    throw quorumUnavailable(context, 'read', this.replicas, shortfall(this.quorum, canAnswer))
  }

  /** The node that answers for the replica: its fallback if it has one, otherwise itself. */
  nodeFor(replica: string): string {
    return this.#fallbackOf.get(replica) ?? replica
  }

  hasFallback(replica: string): boolean {
    return this.nodeFor(replica) !== replica
  }

  /** Returns whether it has found one. */
  assignFallback(replica: string): boolean {
    if (!this.#sloppy || this.hasFallback(replica)) return false
    this.#unused ??= Fallbacks.of(this.#context, this.#partition, this.#context.isRunning)
    this.#fallbackOf.set(replica, this.#unused.take(replica) ?? replica)
    return this.hasFallback(replica)
  }

  /** The reads of one tick prefer the same peers, because a message costs more than several reads in it. */
  #costOf(replica: string): number {
    const { selfId, regionOf, peers, isRunning } = this.#context
    if (!isRunning(replica)) return costs.down
    const isNear = regionOf(replica) === regionOf(selfId)
    if (this.hintHolders.has(replica)) return isNear ? costs.nearHinted : costs.farHinted
    if (replica === selfId) return costs.self
    if (!isNear) return costs.far
    return peers.hasOpenBatch(replica) ? costs.batched : costs.near
  }
}
