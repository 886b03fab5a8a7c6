import { assert } from '../../core/assert.ts'
import { layoutsMax } from '../../core/limits.ts'
import { distinct, idsOf } from '../../core/lists.ts'
import type { Claimant } from '../claim/claimant.ts'
import { rebalance } from '../claim/rebalance.ts'
import {
  type ChangeStep,
  hasReached,
  includesMember,
  type Layout,
  layoutsSince,
  mergeLayouts
} from '../layout.ts'
import { type Member, nextVersion } from '../member.ts'
import { majority } from '../quorum.ts'
import { replicaCount } from '../replication.ts'
import { type MembershipState, type Ring, targetOf } from '../ring.ts'
import { HostNames } from './host-names.ts'
import { changedRegions, refuseChange } from './region-steps.ts'
import { addSteps, applySteps } from './steps.ts'

/** A layout before it is announced. */
export type Proposal = Pick<Layout, 'members' | 'replication' | 'replicas' | 'steps' | 'dead'>

/** What identifies a layout when it is announced. */
export interface Announcement {
  /** Unique among all layouts. */
  readonly id: string
  /** Wall clock. */
  readonly nowMs: number
}

/** A new state of a layout, and the figures for operators that come with it. */
type LayoutFacts = Pick<Layout, 'state'> &
  Partial<Pick<Layout, 'finishedMs' | 'rowsMoved' | 'bytesMoved'>>

/**
 * Computes the layout that the steps lead to. It includes a change that is still being filled, and supersedes it.
 *
 * Errors: those of `applySteps`, and `impossible_change` if the regions change before an earlier change is complete.
 */
export function propose(
  { members: records, layouts }: MembershipState,
  ring: Ring,
  steps: readonly ChangeStep[],
  isUp: (id: string) => boolean
): Proposal {
  const next = applySteps(targetOf(ring), steps, { records, isUp })
  const isChanging = ring.phase === 'filling' || ring.phase === 'joint'
  if (isChanging && changedRegions(targetOf(ring).replication, next.replication).length > 0) {
    refuseChange(
      'regions change only from a settled layout: let the running change finish or cancel it; `anneal node status` shows what it waits for'
    )
  }
  const unfinished = ring.filling === null ? undefined : layouts.at(-1)
  const all = addSteps(carriedSteps(unfinished), steps)
  const current = ring.inForce.at(-1)
  assert(current !== undefined, 'some layout is in force')
  const successors = successorsOf(all, current.members, next.members)
  const replicas = rebalance(current.replicas, next, successors, current.members)
  // A new step decides again whether its node is dead.
  const isRestaged = (id: string) => next.steps.some((step) => 'node' in step && step.node === id)
  const stillDead = unfinished?.dead.filter((id) => !isRestaged(id)) ?? []
  const named = distinct([...stillDead, ...next.dead]).sort()
  const { members, replication } = next
  const dead = named.filter((id) => !members.some((member) => member.id === id))
  return { members, replication, dead, steps: all, replicas }
}

/** Maps each replaced member to the member that takes over its partitions. The processes of two hosts pair in order. */
function successorsOf(
  steps: readonly ChangeStep[],
  before: readonly Claimant[],
  after: readonly Claimant[]
): Map<string, string> {
  const onlyIn = (members: readonly Claimant[], others: readonly Claimant[]) => {
    const kept = new Set(idsOf(others))
    return new HostNames(members.filter(({ id }) => !kept.has(id)))
  }
  const departing = onlyIn(before, after)
  const arriving = onlyIn(after, before)
  const pairs = steps.flatMap((step) => {
    if (step.action !== 'replace') return []
    const successors = arriving.idsOf(step.by)
    const olds = departing.idsOf(step.node).slice(0, successors.length)
    return olds.map((id, i) => [id, successors[i] ?? id] as const)
  })
  return new Map(pairs)
}

/**
 * Returns the steps of an unfinished change without their `force`. The force of an earlier removal does not cover the
 * dangers of the next commit.
 */
function carriedSteps(unfinished: Layout | undefined): ChangeStep[] {
  const steps = unfinished === undefined || isCancel(unfinished) ? [] : unfinished.steps
  return steps.map((step) =>
    step.action === 'remove' ? { action: 'remove', node: step.node } : step
  )
}

/**
 * Returns the layout that the running change started from, without the nodes that are dead now. Null if the newest
 * layout is complete or a cancel itself.
 *
 * Errors: `impossible_change` if too few of those members are left for a majority.
 */
export function proposeCancel({ members, layouts }: MembershipState): Proposal | null {
  const newest = layouts.at(-1)
  if (newest === undefined || hasReached(newest, 'complete') || isCancel(newest)) return null
  const before = layouts.slice(0, -1).findLast((layout) => hasReached(layout, 'complete'))
  if (before === undefined) return null
  const living = before.members.filter(({ id }) => members.get(id)?.state !== 'removed')
  const next = { members: living, replication: before.replication }
  const isIntact = living.length === before.members.length
  if (!isIntact && living.length < majority(replicaCount(before.replication))) {
    refuseChange(
      `only ${living.length} of the previous members can return, which is too few for a quorum: let the change finish, or remove the nodes that it waits for`
    )
  }
  const replicas = isIntact
    ? before.replicas
    : rebalance(before.replicas, next, new Map(), before.members)
  return { ...next, replicas, steps: [{ action: 'cancel' }], dead: [] }
}

/** Whether the layout undoes the change before it. */
export function isCancel({ steps }: Pick<Layout, 'steps'>): boolean {
  return steps[0]?.action === 'cancel'
}

/**
 * Adds a layout above all known ones. A cancel that needs no filling is in force at once.
 * Layout 0 has no data to move, so it is settled at once.
 *
 * Errors: `impossible_change` if too many changes have not settled.
 */
export function announce<Metadata extends MembershipState>(
  metadata: Metadata,
  ring: Ring,
  proposal: Proposal,
  { id, nowMs }: Announcement
): Metadata {
  const known = metadata.layouts
  // A removal is always allowed, because it may be the only way to end the earlier changes.
  if (layoutsSince(known, 'settled').length >= layoutsMax && proposal.dead.length === 0) {
    refuseChange(
      `${layoutsMax} changes have not ended: bring back or remove the nodes that \`anneal node status\` names`
    )
  }
  const parent = known.at(-1)
  const layout: Layout = {
    ...proposal,
    number: parent === undefined ? 0 : parent.number + 1,
    id,
    // The stored form of layout 0 has an empty parent.
    parent: parent?.id ?? '',
    startedMs: nowMs,
    finishedMs: 0,
    rowsMoved: 0,
    bytesMoved: 0,
    state: parent === undefined ? 'settled' : 'announced'
  }
  const layouts = mergeLayouts(known, [layout])
  const members = withState(metadata, 'normal', ({ id }) => includesMember(proposal, id))
  const announced = { ...metadata, layouts, members }
  const isFilled = proposal.replicas.every((ids, partition) =>
    ids.every((id) => ring.replicas(partition).includes(id))
  )
  return isFilled && isCancel(proposal) ? advance(announced, { state: 'inForce' }) : announced
}

/**
 * Moves the newest layout to a later state. The nodes that it names as dead count as removed from then on. Once it is
 * settled, the former members count as left.
 */
export function advance<Metadata extends MembershipState>(
  metadata: Metadata,
  facts: LayoutFacts
): Metadata {
  const newest = metadata.layouts.at(-1)
  if (newest === undefined) return metadata
  const layouts = mergeLayouts(metadata.layouts, [{ ...newest, ...facts }])
  const hasLeft = ({ id, state }: Member) => state === 'normal' && !includesMember(newest, id)
  const members =
    facts.state === 'settled'
      ? withState(metadata, 'left', hasLeft)
      : withState(metadata, 'removed', ({ id }) => newest.dead.includes(id))
  return { ...metadata, layouts, members }
}

/** Returns the members with a new state for the affected ones. A removed member keeps its state for ever. */
function withState(
  { members }: MembershipState,
  state: Member['state'],
  isAffected: (record: Member) => boolean
): MembershipState['members'] {
  const changed = new Map(members)
  for (const record of members.values()) {
    if (record.state === state || record.state === 'removed' || !isAffected(record)) continue
    changed.set(record.id, { ...record, state, version: nextVersion(record.version) })
  }
  return changed
}
