import { mark } from '../../core/coverage-marks.ts'
import { copiesOn, hasReached, includesMember, layoutsSince } from '../../ring/layout.ts'
import { isMetBy, regionalMajorities } from '../../ring/quorum.ts'
import { allPartitions, isMoving, type Ring, targetOf } from '../../ring/ring.ts'
import type { ClusterMetadata } from '../cluster/cluster-metadata.ts'
import type { MovedTotals, ProgressAnswers } from './progress.ts'

/** The facts about a membership change in one ring epoch. */
export interface ChangeFacts {
  readonly metadata: ClusterMetadata
  readonly metadataDigest: string
  readonly ring: Ring
  /** The answers that the nodes gave in the epoch of `ring`. */
  readonly answers: ProgressAnswers
  readonly reachable: readonly string[]
  /** Whether the node has been silent for so long that the change goes on without it, if it safely can. */
  readonly isLongGone: (id: string) => boolean
}

/** Maps each node that the next state waits for to its partitions. The list of a node may be empty. */
export type Holdups = ReadonlyMap<string, readonly number[]>

/** What the nodes have answered about the running change. */
export interface Survey {
  readonly answers: ProgressAnswers
  /** The same, and the last answers of the nodes that are silent now. */
  readonly latest: ProgressAnswers
  readonly holdups: Holdups
  readonly moved: MovedTotals
  /** Whether this node's surveys have shown no progress for some seconds. */
  readonly isStalled: boolean
}

/** Finds the nodes that keep the newest layout from its next state. The layout may advance if there are none. */
export function holdupsOf(facts: ChangeFacts): Holdups {
  const { ring, answers } = facts
  if (ring.phase === 'settled') return new Map()
  if (ring.phase === 'handover') return handoverHoldups(facts)
  const waiting = new Map([...answers].map(([id, progress]) => [id, new Set(progress.waiting)]))
  const excused = excusedNodes(facts)
  const holdups = new Map<string, number[]>()
  for (const partition of allPartitions(ring)) {
    const isDone = (id: string) => waiting.get(id)?.has(partition) === false && !ring.dead.has(id)
    for (const id of nodesAwaited(facts, partition, isDone, excused)) {
      holdups.getOrInsertComputed(id, () => []).push(partition)
    }
  }
  return holdups
}

/**
 * Finds the nodes that the filling or joint phase waits for.
 *
 * Safety needs majorities, even in a partition that does not move. Otherwise two concurrent layouts that move different
 * partitions could both complete. The change also waits for every replica that has work to do, so that no partition
 * ends with fewer copies than before.
 */
function nodesAwaited(
  { metadata, ring, answers }: ChangeFacts,
  partition: number,
  isDone: (id: string) => boolean,
  excused: ReadonlySet<string>
): readonly string[] {
  const target = targetOf(ring)
  const wanted = target.replicas[partition] ?? []
  const lost = new Set([...ring.dead, ...(metadata.layouts.at(-1)?.dead ?? [])])
  const older = ring.inForce.filter((layout) => layout !== target)
  const unmet = older.filter(
    (layout) => !isMetBy(regionalMajorities(layout, partition, lost), (id) => answers.has(id))
  )
  if (unmet.length > 0) {
    mark('a change waits for a majority of an older layout')
    const replicas = new Set(unmet.flatMap((layout) => layout.replicas[partition] ?? []))
    return [...replicas].filter((id) => !answers.has(id) && !lost.has(id))
  }
  if (!isMetBy(regionalMajorities(target, partition), isDone)) {
    mark('a change waits for a majority of the new replicas')
    return wanted.filter((id) => !isDone(id))
  }
  if (ring.phase === 'joint' && !isMoving(ring, partition)) return []
  const working = ring.phase === 'filling' ? ring.pending(partition) : wanted
  return working.filter((id) => !isDone(id) && !excused.has(id))
}

/** The nodes that the filling or joint phase waits for only if a majority needs them. */
function excusedNodes({ ring, answers, isLongGone }: ChangeFacts): ReadonlySet<string> {
  const target = targetOf(ring)
  const older = ring.inForce.filter((layout) => layout !== target)
  const isFilling = ring.phase === 'filling'
  // The change keeps waiting for a new node that has died. The operator decides, because a cancel still costs nothing.
  const isNew = (id: string) => isFilling && !older.some((layout) => includesMember(layout, id))
  // A full replica gets room only in the handover. It does not pass the filling unless its share of the data shrinks.
  const isFull = (id: string) =>
    answers.get(id)?.isFull === true &&
    (!isFilling || older.some((layout) => copiesOn(id, layout) > copiesOn(id, target)))
  const living = ring.memberIds.filter((id) => isFull(id) || (isLongGone(id) && !isNew(id)))
  return new Set([...ring.dead, ...living])
}

/**
 * Finds the nodes that the handover waits for. A member of any layout that was in force may hold the last copy of a
 * write. Other nodes hold only additional copies.
 */
function handoverHoldups(facts: ChangeFacts): Holdups {
  const { metadata, metadataDigest, ring, answers, reachable } = facts
  const counted = layoutsSince(metadata.layouts, 'settled').filter((layout) =>
    hasReached(layout, 'inForce')
  )
  const holdups = new Map<string, readonly number[]>()
  for (const { id, state } of metadata.members.values()) {
    const isGone = state === 'removed' || (state !== 'normal' && !ring.memberIds.includes(id))
    const mayHold = reachable.includes(id) || counted.some((layout) => includesMember(layout, id))
    const answer = answers.get(id)
    // The epoch does not show a concurrent layout of a lower number, whose members would have to be asked too.
    const isDone = answer?.hasHandedOver && answer.metadataDigest === metadataDigest
    if (isGone || !mayHold || isDone) continue
    mark('a change waits for a handover')
    const former = allPartitions(ring).filter(
      (i) => !ring.holds(i, id) && counted.some(({ replicas }) => replicas[i]?.includes(id))
    )
    holdups.set(id, answer?.waiting ?? former)
  }
  return holdups
}
