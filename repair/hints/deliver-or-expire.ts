export interface HintFacts {
  readonly target: string
  readonly selfId: string
  /** The replicas of the key in all layouts in force. */
  readonly replicas: readonly string[]
  /** Whether these nodes are a majority in each of those layouts. */
  readonly isMajority: (ids: readonly string[]) => boolean
  readonly canTake: (id: string) => boolean
  readonly isExpired: boolean
  /** Whether this node's own row already covers the hint. */
  readonly isHeldHere: () => boolean
}

export type HintRoute =
  /** The hint goes to its target or, if the target is no longer a replica, to the current replicas. */
  | ({ readonly kind: 'deliver' } & HintReceivers)
  /** The hint has expired. The other replicas get it, and anti-entropy repairs the target. */
  | ({ readonly kind: 'handOver' } & HintReceivers)
  /**
   * Too few nodes can take the hint. `overdue` means that it has expired, and `isForTarget` that its target is a
   * replica.
   */
  | { readonly kind: 'wait'; readonly overdue: boolean; readonly isForTarget: boolean }

interface HintReceivers {
  readonly to: readonly string[]
  /** Whether the hint may be deleted once these receivers have it on disk. */
  readonly isEnough: (acknowledged: readonly string[]) => boolean
}

/**
 * Decides where a hint goes. A hint is deleted only after its target or a majority of the replicas has it. One other
 * replica is not enough: it may already hold the only other copy of an acknowledged write, and one lost disk would then
 * lose that write.
 */
export function routeHint(facts: HintFacts): HintRoute {
  const { target, selfId, replicas, isMajority, canTake, isExpired, isHeldHere } = facts
  const isForTarget = replicas.includes(target)
  if (isForTarget && canTake(target)) {
    return { kind: 'deliver', to: [target], isEnough: (ids) => ids.includes(target) }
  }
  if (isForTarget && !isExpired) return { kind: 'wait', overdue: false, isForTarget }
  const able = replicas.filter(canTake)
  if (able.length === 0 || !isMajority(able))
    return { kind: 'wait', overdue: isExpired, isForTarget }
  const isHere = able.includes(selfId) && isHeldHere()
  return {
    kind: isForTarget ? 'handOver' : 'deliver',
    to: isHere ? able.filter((id) => id !== selfId) : able,
    isEnough: (ids) => isMajority(isHere ? [selfId, ...ids] : ids)
  }
}

/** Returns the age of a hint. It is never negative, even if the wall clock was set back. */
export function hintAgeMs(storedMs: number, nowMs: number): number {
  return Math.max(0, nowMs - storedMs)
}
