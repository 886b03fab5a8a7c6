import { except } from '../../core/lists.ts'
import type { Clock } from '../../core/ports.ts'
import type { HintContent, HintKey } from '../../storage/hints/hint-row.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Versions } from '../../storage/versions/version.ts'
import { kindOfObject, type WriteKind } from '../../storage/versions/write-kind.ts'

export interface HintRouteOptions {
  readonly selfId: string
  readonly clock: Clock
  /** The age at which a hint expires. */
  readonly maxAgeMs: number
  readonly replicasOf: (key: ObjectKey) => readonly string[]
  /** Whether these nodes are a majority of the key's replicas in each layout in force. */
  readonly isMajority: (key: ObjectKey, ids: readonly string[]) => boolean
  /** Whether a node, including this one, accepts writes of this kind now. */
  readonly canTake: (id: string, kind: WriteKind) => boolean
  readonly isUp: (id: string) => boolean
  /** Whether this node is outside the ring. Its hints then cannot wait until a full target has room. */
  readonly isLeaving: () => boolean
  /** Whether this node's own row is in memory and already covers the versions. */
  readonly isHeldHere: (key: ObjectKey, versions: Versions) => boolean
}

export type HintRoute =
  | {
      /**
       * `deliver`: the hint goes to its target or, if the target is no longer a replica, to the current replicas.
       * `handOver`: it has expired. The other replicas get it, and anti-entropy repairs the target.
       */
      readonly kind: 'deliver' | 'handOver'
      readonly to: readonly string[]
      /** Whether the hint may be deleted once these receivers have it on disk. */
      readonly isEnough: (acknowledged: readonly string[]) => boolean
    }
  /**
   * Too few nodes can take the hint. `overdue` means that it has expired, and `isForTarget` that its target is a
   * replica.
   */
  | { readonly kind: 'wait'; readonly overdue: boolean; readonly isForTarget: boolean }

/**
 * Decides where a hint goes. A hint is deleted only after its target or a majority of the replicas has it. One other
 * replica is not enough: it may already hold the only other copy of an acknowledged write, and one lost disk would then
 * lose that write.
 *
 * If a membership change waits for the hint and too few other replicas can take it, it also goes to replicas with full
 * disks.
 */
export function routeHint(
  { target, key, versions, storedMs }: HintKey & HintContent,
  options: HintRouteOptions
): HintRoute {
  const { selfId, replicasOf, isMajority, canTake, clock, maxAgeMs, isHeldHere } = options
  const replicas = replicasOf(key)
  const isForTarget = replicas.includes(target)
  const cannotWait = options.isLeaving() && options.isUp(target)
  const isExpired = cannotWait || hintAgeMs(storedMs, clock.now()) >= maxAgeMs

  const routeAs = (kind: WriteKind): HintRoute => {
    if (isForTarget && canTake(target, kind)) {
      return { kind: 'deliver', to: [target], isEnough: (ids) => ids.includes(target) }
    }
    if (isForTarget && !isExpired) return { kind: 'wait', overdue: false, isForTarget }
    const able = replicas.filter((id) => canTake(id, kind))
    if (able.length === 0 || !isMajority(key, able))
      return { kind: 'wait', overdue: isExpired, isForTarget }
    const isHere = able.includes(selfId) && isHeldHere(key, versions)
    return {
      kind: isForTarget ? 'handOver' : 'deliver',
      to: isHere ? except(able, selfId) : able,
      isEnough: (ids) => isMajority(key, isHere ? [selfId, ...ids] : ids)
    }
  }

  const route = routeAs(kindOfObject(versions))
  const holdsUpChange = cannotWait || !isForTarget
  return route.kind === 'wait' && holdsUpChange ? routeAs('move') : route
}

/** Returns the age of a hint. It is never negative, even if the wall clock was set back. */
export function hintAgeMs(storedMs: number, nowMs: number): number {
  return Math.max(0, nowMs - storedMs)
}
