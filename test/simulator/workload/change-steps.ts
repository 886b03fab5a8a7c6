import type { Static } from 'typebox'
import { withCopies } from '../../../ring/membership/region-steps.ts'
import { majority } from '../../../ring/quorum.ts'
import { type Replication, replicaCount, unnamedRegion } from '../../../ring/replication.ts'
import type { stageSchema } from '../../../server/membership/schemas.ts'
import type { Node } from '../../../server/node/node.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import { regionName } from './replica-placement.ts'

export type Steps = Static<typeof stageSchema>
export type Plan = Awaited<ReturnType<Node['membership']['plan']>>
export type Status = Awaited<ReturnType<Node['membership']['status']>>

/** What an operator can choose from. */
export interface Choices {
  /** The members that do not leave yet. */
  readonly members: readonly string[]
  /** The members that can be replaced without declaring a living node dead. */
  readonly replaceable: readonly string[]
  /** Running nodes outside the ring. */
  readonly outside: readonly string[]
  /** The dead victim, if the cluster still lists it. */
  readonly dead: string | null
  readonly replicas: readonly number[]
}

const zones = ['', 'a', 'b', 'c']

/** Draws up to three steps about different nodes. */
export function drawSteps(random: SeededRandom, choices: Choices): Steps {
  const used = new Set<string>()
  const take = (ids: readonly string[]): string[] => {
    const left = ids.filter((id) => !used.has(id))
    if (left.length === 0) return []
    const id = random.pick(left)
    used.add(id)
    return [id]
  }
  const steps: Steps = {}
  const replace = (old: string) => {
    for (const by of take(choices.outside)) steps.replace = { ...steps.replace, [old]: by }
  }
  if (choices.dead !== null && random.chance(0.7)) {
    used.add(choices.dead)
    if (random.chance(0.5)) replace(choices.dead)
    if (steps.replace === undefined) steps.remove = [choices.dead]
  }
  for (let left = random.pick([1, 1, 1, 2, 2, 3]) - Number(used.size > 0); left > 0; left--) {
    const dice = random.int(100)
    if (dice < 35) steps.join = [...(steps.join ?? []), ...take(choices.outside)]
    else if (dice < 60) steps.leave = [...(steps.leave ?? []), ...take(choices.members)]
    else if (dice < 75) for (const old of take(choices.replaceable)) replace(old)
    else if (dice < 88) {
      const change = random.chance(0.5)
        ? { zone: random.pick(zones) }
        : { weight: 1 + random.int(4) }
      for (const id of take(choices.members)) steps.set = { ...steps.set, [id]: change }
    } else if (choices.replicas.length > 0) steps.replicas = random.pick(choices.replicas)
  }
  return steps
}

/** Replaces the dead member, or any other one. */
export function replacement(random: SeededRandom, { dead, replaceable, outside }: Choices): Steps {
  if (outside.length === 0 || replaceable.length === 0) return {}
  return { replace: { [dead ?? random.pick(replaceable)]: random.pick(outside) } }
}

/** Lets each of these nodes join or leave, or stay as it is. */
export function toggle(
  random: SeededRandom,
  ids: readonly string[],
  { members, outside }: Choices
): Steps {
  const chosen = ids.filter(() => random.chance(0.7))
  return {
    join: chosen.filter((id) => outside.includes(id)),
    leave: chosen.filter((id) => members.includes(id))
  }
}

/** Adds the region that has no replicas, with its running nodes. If both have replicas, it retires one with its members. */
export function regionSteps(
  random: SeededRandom,
  { members, outside, dead }: Choices,
  replication: Replication,
  regionOf: (id: string) => string
): Steps {
  const [first, second] = [regionName(0), regionName(1)]
  if (replication.size > 1) {
    const region = random.chance(0.7) ? first : second
    const leave = members.filter((id) => regionOf(id) === region && id !== dead)
    return { leave, remove: dead === null ? [] : [dead], replicas: { [region]: 0 } }
  }
  const [old, region] = replication.has(second) ? [second, first] : [first, second]
  const join = outside.filter((id) => regionOf(id) === region)
  if (join.length < 2) return {}
  return {
    join,
    replicas: { [old]: replicaCount(replication), [region]: Math.min(3, join.length) }
  }
}

/** Whether every partition keeps a majority of its replicas after the plan, even if `doomed` dies. */
export function keepsMajorities(plan: Plan, status: Status, doomed: string | null): boolean {
  const count = plan.changes.find((step) => step.action === 'replicas')?.replicas ?? {}
  // The step that adds the second region lists the first one too, which has had no name so far.
  const isNaming = Object.keys(count).length > 0
  const before = Object.entries(status.regions).filter(
    ([name]) => !isNaming || name !== unnamedRegion
  )
  const needed = majority(replicaCount(withCopies(new Map(before), count)))
  const holders = plan.nodes
    .filter(({ partitionsAfter }) => partitionsAfter > 0)
    .map(({ id }) => id)
  return [holders, ...plan.partitions.map(({ after }) => after)].every(
    (ids) => ids.filter((id) => id !== doomed).length >= needed
  )
}
