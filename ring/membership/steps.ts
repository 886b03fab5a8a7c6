import { formatCounts } from '../../core/change-steps.ts'
import { findById, idsOf, mapById } from '../../core/lists.ts'
import { compareById } from '../../core/order.ts'
import { type Claimant, claimantOf } from '../claim/claimant.ts'
import { type ChangeStep, includesMember, type Placement, setStep } from '../layout.ts'
import type { Member } from '../member.ts'
import {
  countedRegion,
  type ReplicaRequest,
  type Replication,
  unnamedRegion
} from '../replication.ts'
import { HostNames, isFurtherProcess } from './host-names.ts'
import { type HostContext, stepsByNode } from './host-steps.ts'
import { checkRegions, refuseChange, soleRegionOf, withCopies } from './region-steps.ts'

/** The members that some steps lead to. */
export interface AppliedSteps extends Pick<Placement, 'members' | 'replication'> {
  /** The nodes that the steps declare dead. */
  readonly dead: readonly string[]
  /** The steps as they were applied, each about one node. */
  readonly steps: readonly ChangeStep[]
}

/** The steps that an operator asks for at once. */
interface RequestedSteps {
  readonly join?: readonly string[] | undefined
  readonly leave?: readonly string[] | undefined
  readonly remove?: readonly string[] | undefined
  readonly replace?: Readonly<Record<string, string>> | undefined
  readonly set?: Readonly<Record<string, Parameters<typeof setStep>[1]>> | undefined
  readonly replicas?: ReplicaRequest | undefined
  readonly force?: boolean | undefined
}

/** Translates a request into steps. Errors: `impossible_change` if it names a node twice. */
export function stepsOf(request: RequestedSteps): ChangeStep[] {
  const { join = [], leave = [], remove = [], replace = {}, set = {}, replicas, force } = request
  const named = [...join, ...leave, ...remove, ...Object.entries(replace).flat()]
  const twice = named.find((id, i) => named.indexOf(id) !== i)
  if (twice !== undefined) {
    refuseChange(`node ${twice} is named twice: give each node one step`)
  }
  return [
    ...join.map((node): ChangeStep => ({ action: 'join', node })),
    ...leave.map((node): ChangeStep => ({ action: 'leave', node })),
    ...remove.map(
      (node): ChangeStep => (force ? { action: 'remove', node, force } : { action: 'remove', node })
    ),
    ...Object.entries(replace).map(([node, by]): ChangeStep => ({ action: 'replace', node, by })),
    ...Object.entries(set).map(([node, attributes]) => setStep(node, attributes)),
    ...(replicas === undefined ? [] : [{ action: 'replicas', replicas } as const])
  ]
}

/** Appends steps to the staged ones. A later step replaces an earlier one about the same thing, but the attributes of a node add up. */
export function addSteps(
  staged: readonly ChangeStep[],
  added: readonly ChangeStep[]
): readonly ChangeStep[] {
  let steps = staged
  for (const step of added) {
    const subjects = subjectsOf(step)
    const isReplaced = (other: ChangeStep) =>
      subjectsOf(other).some((one) => subjects.includes(one))
    const earlier = steps.find(isReplaced)
    const merged = step.action === 'set' ? setStep(step.node, { ...earlier, ...step }) : step
    steps = [...steps.filter((other) => !isReplaced(other)), merged]
  }
  return steps
}

/** Names what a step is about. Of two steps with a common subject, only the later one is kept. */
function subjectsOf(step: ChangeStep): string[] {
  if (step.action === 'set') return [`attributes of ${step.node}`]
  if (step.action === 'replace') return [step.node, step.by]
  return 'node' in step ? [step.node] : [`the ${step.action}`]
}

/**
 * Applies steps to the members of a layout. A step that names a host applies to all its nodes. A step that has taken
 * effect already changes nothing.
 *
 * Errors: `impossible_change` for an unknown or removed node, if a host would be in two zones or regions, if a member
 * would move to another region, or if no member would be left. Also those of `checkRegions`.
 */
export function applySteps(
  before: Placement,
  steps: readonly ChangeStep[],
  { records, isUp }: Pick<HostContext, 'records' | 'isUp'>
): AppliedSteps {
  const living = before.members.filter(({ id }) => records.get(id)?.state !== 'removed')
  const members = mapById(living)
  const context = { hosts: new HostNames(records.values()), records, members, isUp }
  const applied: ChangeStep[] = []
  // Attributes come last, so that they also apply to the nodes that join.
  const { attributes = [], others = [] } = Object.groupBy(steps, ({ action }) =>
    action === 'set' ? 'attributes' : 'others'
  )
  for (const named of [...others, ...attributes]) {
    for (const step of stepsByNode(named, context)) {
      applyStep(step, before, members, records)
      applied.push(step)
    }
  }
  const dead = applied.flatMap((step) =>
    step.action === 'remove' || (step.action === 'replace' && !isUp(step.node)) ? step.node : []
  )
  const { replication, members: sorted } = withRegions(
    before,
    [...members.values()].sort(compareById),
    applied
  )
  if (!sorted.some((member) => holdsData(replication, member))) {
    refuseChange('this change would leave no node to hold the data')
  }
  checkHosts(before.members, sorted)
  return { members: sorted, replication, dead, steps: applied }
}

/**
 * Applies the steps about regions. A cluster without regions is one region. It gets its name from a `set` step about any of
 * its members, or from the region that they all have, once the replicas are counted by region.
 */
function withRegions(
  before: Placement,
  members: readonly Claimant[],
  steps: readonly ChangeStep[]
): Pick<Placement, 'members' | 'replication'> {
  const name = newRegionName(before, steps)
  const copies = steps.find((step) => step.action === 'replicas')?.replicas ?? {}
  const isByRegion = typeof copies === 'object' && Object.keys(copies).length > 0
  const soleRegion = name ?? (isByRegion ? soleRegionOf(before.members) : unnamedRegion)
  const named = new Map<string, number>()
  for (const [region, count] of before.replication) {
    named.set(region === unnamedRegion ? soleRegion : region, count)
  }
  const replication = withCopies(named, copies)
  checkRegions(named, replication)
  if (name === null) return { members, replication }
  const rename = (member: Claimant) => {
    const getsName = isInUnnamedRegion(before, member.id) || member.region === unnamedRegion
    return getsName ? { ...member, region: name } : member
  }
  return { members: members.map(rename), replication }
}

/** Returns the name that the steps give to a cluster without regions, or null. Errors: `impossible_change` if they give it two. */
function newRegionName(before: Placement, steps: readonly ChangeStep[]): string | null {
  const names = new Set<string>()
  for (const step of steps) {
    if (step.action !== 'set' || !isInUnnamedRegion(before, step.node)) continue
    if (step.region) names.add(step.region)
  }
  const [name, other] = names
  if (other !== undefined) {
    refuseChange(`the members are one region, which cannot be both ${name} and ${other}`)
  }
  return name ?? null
}

/** Whether the node is a member of a layout that has no regions. */
function isInUnnamedRegion(layout: Placement, id: string): boolean {
  return layout.replication.has(unnamedRegion) && includesMember(layout, id)
}

/** Changes `members` by a step about one node. Other steps change nothing here. */
function applyStep(
  step: ChangeStep,
  before: Placement,
  members: Map<string, Claimant>,
  records: HostContext['records']
): void {
  if (!('node' in step)) return
  const { id } = recordOf(step.node, records)
  const member = members.get(id)
  switch (step.action) {
    case 'join':
      if (member === undefined) members.set(id, likeItsHost(newcomer(id, records), before))
      break
    case 'leave':
    case 'remove':
      members.delete(id)
      break
    case 'replace': {
      members.delete(id)
      const hasTakenEffect = member === undefined && members.has(step.by)
      if (hasTakenEffect) break
      if (members.has(step.by)) {
        refuseChange(`node ${step.by} cannot replace ${id}: it is a member already`)
      }
      members.set(step.by, successor(before, id, newcomer(step.by, records)))
      break
    }
    case 'set': {
      if (member === undefined) {
        refuseChange(`cannot change node ${id}: it is not a member; join it too`)
      }
      const { zone = member.zone, region = member.region, weight = member.weight } = step
      const hasFixedRegion = includesMember(before, id) && !before.replication.has(unnamedRegion)
      if (region !== member.region && hasFixedRegion) {
        refuseChange(
          `node ${id} cannot move to the region ${region}: let it leave, and join again there`
        )
      }
      members.set(id, { ...member, zone, region, weight })
    }
  }
}

/**
 * Returns the attributes with which a node joins. A further process of a host gets those of the host's members, because
 * an operator may have changed them in the layout since the settings were written. For the same reason, a node without a
 * region joins the only region.
 */
function likeItsHost(node: Claimant, { members }: Placement): Claimant {
  const sibling = members.find(({ host }) => host === node.host)
  if (sibling !== undefined && isFurtherProcess(node)) return { ...sibling, id: node.id }
  return node.region === unnamedRegion ? { ...node, region: soleRegionOf(members) } : node
}

/** Refuses a member that is new or has changed, if its host has a member in another zone or region. */
function checkHosts(before: readonly Claimant[], after: readonly Claimant[]): void {
  const unchanged = new Set(before)
  for (const [host, group] of Map.groupBy(after, (member) => member.host)) {
    if (group.every((member) => unchanged.has(member))) continue
    for (const level of ['region', 'zone'] as const) {
      const places = [...Map.groupBy(group, (member) => member[level])].map(
        ([place, members]) => `"${place}" (${idsOf(members).join(', ')})`
      )
      if (places.length === 1) continue
      refuseChange(
        `host ${host} would be in the ${level}s ${places.join(' and ')}: give all nodes of a host the same ${level}, or correct their node.host`
      )
    }
  }
}

/** Whether a step only repeats a zone, a region, a weight or a number of replicas that the layout has. */
export function restatesLayout(
  step: ChangeStep,
  { members, replication }: Omit<Placement, 'replicas'>
): boolean {
  if (step.action === 'replicas') {
    return formatCounts(withCopies(replication, step.replicas)) === formatCounts(replication)
  }
  if (step.action !== 'set') return false
  const ids = new HostNames(members).idsOf(step.node)
  const named = members.filter(({ id }) => ids.includes(id))
  const isRestated = ({ zone, region, weight }: Claimant) =>
    zone === (step.zone ?? zone) &&
    region === (step.region ?? region) &&
    weight === (step.weight ?? weight)
  return named.length > 0 && named.every(isRestated)
}

/** Whether the member is in a region that has replicas. */
export function holdsData(replication: Replication, member: Claimant): boolean {
  return replication.has(countedRegion(replication, member))
}

/** Looks up a node that a step names. Errors: `impossible_change` if it is unknown. */
function recordOf(id: string, records: HostContext['records']): Member {
  const record = records.get(id)
  if (record !== undefined) return record
  const living = [...records.values()].filter(({ state }) => state !== 'removed')
  const known = new HostNames(living).hostsOf(idsOf(living))
  return refuseChange(
    `there is no node ${id}; the cluster knows ${known.sort().join(', ')}. Start a new node with a member among its seeds first. If it runs, its log says why it was refused`
  )
}

/** Returns a node that is about to become a member. Errors: `impossible_change` if it is unknown or was removed. */
function newcomer(id: string, records: HostContext['records']): Claimant {
  const record = recordOf(id, records)
  if (record.state === 'removed') {
    refuseChange(
      `node ${id} was removed and cannot return: start it with a new id and an empty directory`
    )
  }
  return claimantOf(record)
}

/** Returns `node` as the replacement of member `id`. It takes over the weight, and the zone and the region unless it has its own. */
function successor({ members, replication }: Placement, id: string, node: Claimant): Claimant {
  const old = findById(members, id)
  if (old === undefined) refuseChange(`node ${id} is not a member, so ${node.id} cannot replace it`)
  if (id === node.id) {
    refuseChange(`node ${id} cannot replace itself: start it with an empty directory`)
  }
  const region = node.region || old.region
  if (!replication.has(unnamedRegion) && old.region !== region) {
    refuseChange(`node ${node.id} cannot replace ${id}: it is not in the region "${old.region}"`)
  }
  return { ...node, zone: node.zone || old.zone, region, weight: old.weight }
}
