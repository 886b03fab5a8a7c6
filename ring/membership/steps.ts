import { AnnealError } from '../../core/errors.ts'
import type { Claimant } from '../claim/claimant.ts'
import type { Placement, Step } from '../layout.ts'
import type { Member } from '../member.ts'
import type { Replication } from '../replication.ts'

/** The members that some steps lead to. */
export interface Membership extends Pick<Placement, 'members' | 'replication'> {
  /** The nodes that the steps declare dead. */
  readonly dead: readonly string[]
}

export interface StepContext {
  readonly records: ReadonlyMap<string, Member>
  readonly isUp: (id: string) => boolean
}

/** Appends steps. A later step replaces an earlier one about the same thing; attributes add up. */
export function addSteps(staged: readonly Step[], added: readonly Step[]): readonly Step[] {
  return added.reduce((steps, step) => {
    const subjects = subjectsOf(step)
    const isReplaced = (other: Step) => subjectsOf(other).some((one) => subjects.includes(one))
    const earlier = step.action === 'set' ? steps.find(isReplaced) : {}
    const merged = withWeightLast({ ...earlier, ...step } as Step)
    return [...steps.filter((other) => !isReplaced(other)), merged]
  }, staged)
}

/** Puts the fields of a step into the order that decoding gives them, because the digest of a plan depends on it. */
function withWeightLast(step: Step): Step {
  if (step.action !== 'set' || step.weight === undefined) return step
  const { weight, ...rest } = step
  return { ...rest, weight }
}

function subjectsOf(step: Step): string[] {
  if (step.action === 'set') return [`attributes of ${step.node}`]
  if (step.action === 'replace') return [step.node, step.by]
  return 'node' in step ? [step.node] : [`the ${step.action}`]
}

/**
 * Applies steps to the members of a layout. A step that has taken effect already changes nothing.
 *
 * Errors: `impossible_change` for an unknown or removed node, or if no member would be left.
 */
export function applySteps(
  before: Placement,
  steps: readonly Step[],
  { records, isUp }: StepContext
): Membership {
  const living = before.members.filter(({ id }) => records.get(id)?.state !== 'removed')
  const members = new Map(living.map((member) => [member.id, member]))
  const dead: string[] = []
  let { replication } = before
  // Attributes come last, so that they also apply to the nodes that join.
  for (const step of steps.toSorted((a, b) => +(a.action === 'set') - +(b.action === 'set'))) {
    if (step.action === 'replicas') replication = withCopies(replication, step.replicas)
    if (!('node' in step)) continue
    const { id } = recordOf(step.node, records)
    const member = members.get(id)
    if (step.action === 'join') members.set(id, member ?? newcomer(id, records))
    else if (step.action === 'set') {
      if (member === undefined) refuse(`cannot change node ${id}: it is not a member; join it too`)
      const { zone = member.zone, weight = member.weight } = step
      members.set(id, { ...member, zone, weight })
    } else members.delete(id)
    if (step.action === 'replace' && (member !== undefined || !members.has(step.by))) {
      if (members.has(step.by))
        refuse(`node ${step.by} cannot replace ${id}: it is a member already`)
      members.set(step.by, successor(before, id, newcomer(step.by, records)))
    }
    if (step.action === 'remove' || (step.action === 'replace' && !isUp(id))) dead.push(id)
  }
  const sorted = [...members.values()].sort((a, b) => (a.id < b.id ? -1 : 1))
  if (!sorted.some((member) => holdsData(replication, member))) {
    refuse('this change would leave no node to hold the data')
  }
  return { members: sorted, replication, dead }
}

/** Whether a step only repeats a zone, a weight or a number of replicas that the layout has. */
export function restatesLayout(step: Step, { members, replication }: Placement): boolean {
  if (step.action === 'replicas') {
    const counts = 'n' in replication ? [replication.n] : [...replication.regions.values()]
    return counts.every((copies) => copies === step.replicas)
  }
  if (step.action !== 'set') return false
  const member = members.find(({ id }) => id === step.node)
  if (member === undefined) return false
  const { zone = member.zone, weight = member.weight } = step
  return zone === member.zone && weight === member.weight
}

export function holdsData(replication: Replication, { region }: Claimant): boolean {
  return 'n' in replication || replication.regions.has(region)
}

function withCopies(replication: Replication, copies: number): Replication {
  if ('n' in replication) return { n: copies }
  return { regions: new Map([...replication.regions.keys()].map((name) => [name, copies])) }
}

function recordOf(id: string, records: StepContext['records']): Member {
  const record = records.get(id)
  if (record !== undefined) return record
  const known = [...records.values()].filter(({ state }) => state !== 'removed').map(({ id }) => id)
  return refuse(
    `there is no node ${id}; the cluster knows ${known.sort().join(', ')}. Start a new node with a member among its seeds first`
  )
}

function newcomer(id: string, records: StepContext['records']): Claimant {
  const { state, zone, region, weight } = recordOf(id, records)
  if (state === 'removed') {
    refuse(
      `node ${id} was removed and cannot return: start it with a new id and an empty directory`
    )
  }
  return { id, zone, region, weight }
}

/** A replacement takes over the weight, and the zone unless it names its own. */
function successor({ members, replication }: Placement, id: string, node: Claimant): Claimant {
  const old = members.find((member) => member.id === id)
  if (old === undefined) refuse(`node ${id} is not a member, so ${node.id} cannot replace it`)
  if (id === node.id) refuse(`node ${id} cannot replace itself: start it with an empty directory`)
  if ('regions' in replication && old.region !== node.region) {
    refuse(`node ${node.id} cannot replace ${id}: it is not in the region "${old.region}"`)
  }
  return { ...node, zone: node.zone || old.zone, weight: old.weight }
}

function refuse(problem: string): never {
  throw new AnnealError('impossible_change', problem)
}
