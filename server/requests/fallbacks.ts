/**
 * Who stands in for the replicas of one key that cannot be reached, for one request (Dynamo's sloppy quorum, DeCandia
 * et al. 2007, section 4.6). Each node stands in for one replica at the most, so that counting replicas still counts
 * distinct nodes.
 */
export class Fallbacks {
  readonly #free: string[]
  readonly #mayFallbackFor: (node: string, replica: string) => boolean

  /** `candidates`: healthy nodes that are no replicas of the key, in the order of the ring. */
  constructor(
    candidates: readonly string[],
    mayFallbackFor: (node: string, replica: string) => boolean
  ) {
    this.#free = [...candidates]
    this.#mayFallbackFor = mayFallbackFor
  }

  /** Null where nobody is left. Whoever was taken once is not taken again, however that ended. */
  take(replica: string): string | null {
    const at = this.#free.findIndex((node) => this.#mayFallbackFor(node, replica))
    const [taken] = at < 0 ? [] : this.#free.splice(at, 1)
    return taken ?? null
  }

  /** Takes this very node for the first of the replicas that it may stand in for; null where there is none. */
  takeNode(node: string, replicas: readonly string[]): string | null {
    const replica = replicas.find((id) => this.#mayFallbackFor(node, id))
    const at = this.#free.indexOf(node)
    if (replica === undefined || at < 0) return null
    this.#free.splice(at, 1)
    return replica
  }
}

/** What becomes of a write at the replicas that cannot be reached when it begins. */
export interface FallbackPlan {
  readonly down: readonly string[]
  /** By replica: another node that keeps the write for it, and counts in its place. */
  readonly fallbacks: ReadonlyMap<string, string>
  /** The replica in whose place this node itself counts, which is no replica of the key; null where it is one. */
  readonly own: string | null
  /** Replicas that nobody stands in for: this node keeps the write for them, and does not count. */
  readonly kept: readonly string[]
}

/** What is known of the replicas of a key when a write begins. */
export interface ReplicaStates {
  /** Whether it takes the write. */
  readonly acceptsWrites: (replica: string) => boolean
  /** Whether reads ask it. One that they do, though it takes no writes, is not stood in for: nobody would ask the stand-in. */
  readonly isUp: (replica: string) => boolean
}

/**
 * `free` is null where only replicas count. `fallback` is this node where it coordinates without being a replica: it
 * always keeps the write for somebody, since what it has minted must lie somewhere before anybody is sent it.
 */
export function planFallbacks(
  replicas: readonly string[],
  { acceptsWrites, isUp }: ReplicaStates,
  free: Fallbacks | null,
  fallback: string | null
): FallbackPlan {
  const down = replicas.filter((replica) => !acceptsWrites(replica))
  const upLast = [...down.filter((id) => !isUp(id)), ...replicas.filter(acceptsWrites)]
  const own = fallback === null || free === null ? null : free.takeNode(fallback, upLast)
  const fallbacks = new Map<string, string>()
  const kept: string[] = []
  for (const replica of down) {
    if (replica === own) continue
    const node = isUp(replica) ? null : (free?.take(replica) ?? null)
    if (node === null) kept.push(replica)
    else fallbacks.set(replica, node)
  }
  if (fallback !== null && own === null && kept.length === 0) kept.push(...upLast.slice(0, 1))
  return { down, fallbacks, own, kept }
}
