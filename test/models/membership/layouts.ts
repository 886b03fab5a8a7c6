import type { Rules } from './rules.ts'

export type NodeId = number
export type NodeIds = readonly NodeId[]

export interface Layout {
  readonly number: number
  /** The incarnation that announced it. Of two layouts with one number, the greater stands. */
  readonly author: number
  /** The replicas of the one key. */
  readonly replicas: NodeIds
  /** The replicas, and the nodes that can be fallbacks. */
  readonly members: NodeIds
  /** The nodes that the operator declares dead. */
  readonly dead: NodeIds
  /** Whether the replicas are counted by region. A region without replicas is new or retired. */
  readonly isByRegion?: boolean
}

/** What a node knows of the layouts. The facts only grow, so gossip merges them in any order. */
export interface Metadata {
  readonly announced: readonly Layout[]
  /** The layouts that are or were in force. */
  readonly enforced: readonly Layout[]
  readonly complete: Layout
  readonly settled: Layout
}

/** What follows from the metadata. Two nodes with the same `epoch` have the same view. */
export interface View {
  readonly epoch: string
  /** Oldest first. */
  readonly inForce: readonly Layout[]
  readonly newest: Layout
  readonly filling: Layout | null
  readonly dead: NodeIds
  /** The living replicas of the layouts in force. */
  readonly replicas: NodeIds
  /** `replicas`, and the pending replicas of the layout being filled. */
  readonly holders: NodeIds
  /** The living members of the layouts in force. */
  readonly members: NodeIds
  /** One layout is in force, it is known to be settled, and none is being filled. */
  readonly isSettled: boolean
}

const compare = (a: Layout, b: Layout) => a.number - b.number || a.author - b.author
const later = (a: Layout, b: Layout) => (compare(a, b) < 0 ? b : a)

export function formatLayout({ number, author }: Layout): string {
  return `${number}.${author}`
}

export function union<T>(a: readonly T[], b: readonly T[]): readonly T[] {
  if (a === b) return a
  const added = b.filter((item) => !a.includes(item))
  return added.length === 0 ? a : [...a, ...added]
}

/** Returns `ours` itself if `theirs` adds nothing. */
export function mergeMetadata(ours: Metadata, theirs: Partial<Metadata>): Metadata {
  if (ours === theirs) return ours
  const announced = union(ours.announced, theirs.announced ?? [])
  const enforced = union(ours.enforced, theirs.enforced ?? [])
  const complete = later(ours.complete, theirs.complete ?? ours.complete)
  const settled = later(ours.settled, theirs.settled ?? ours.settled)
  const isSame =
    announced === ours.announced &&
    enforced === ours.enforced &&
    complete === ours.complete &&
    settled === ours.settled
  return isSame ? ours : { announced, enforced, complete, settled }
}

function nodesOf(layouts: readonly Layout[], role: 'replicas' | 'members' | 'dead'): NodeIds {
  return layouts.reduce((ids: NodeIds, layout) => union(ids, layout[role]), []).toSorted()
}

export function viewOf({ announced, enforced, complete, settled }: Metadata, rules: Rules): View {
  const inForce = enforced.filter((layout) => compare(layout, complete) >= 0).sort(compare)
  const newest = inForce.reduce(later)
  const last = announced.reduce(later)
  const filling = last === newest ? null : last
  const declared = nodesOf(rules.deadOnlyInForce ? enforced : announced, 'dead')
  const dead = rules.deadAreNotAsked ? declared : []
  const living = (ids: NodeIds) => ids.filter((id) => !dead.includes(id))
  const replicas = living(nodesOf(inForce, 'replicas'))
  const epoch = [
    `in force ${inForce.map(formatLayout)}`,
    `filling ${filling === null ? '-' : formatLayout(filling)}`,
    `settled ${formatLayout(settled)}`,
    `dead [${dead}]`
  ].join(', ')
  return {
    epoch,
    inForce,
    newest,
    filling,
    dead,
    replicas,
    holders: union(replicas, living(filling?.replicas ?? [])),
    members: living(nodesOf(inForce, 'members')),
    isSettled: last === settled
  }
}

/** The living members of the last settled layout and of all later ones that were in force. */
export function membersSinceSettled({ enforced, settled }: Metadata, { dead }: View): NodeIds {
  const layouts = enforced.filter((layout) => compare(layout, settled) >= 0)
  return nodesOf(layouts, 'members').filter((id) => !dead.includes(id))
}

export const regions = ['east', 'west'] as const
export type Region = (typeof regions)[number]

export const regionOf = (id: NodeId): Region => (id < 3 ? 'east' : 'west')

/** `each` is a majority in each region. The name of a region is the local quorum of its clients. */
export type Quorum = 'one' | 'majority' | 'each' | Region

/** Whether the answers are a quorum of one layout of the view. */
export function isQuorumOf(
  layout: Layout,
  answers: NodeIds,
  quorum: Quorum,
  { view, rules }: { readonly view: View; readonly rules: Rules }
): boolean {
  return groupsOf(layout, quorum, rules).every((replicas) => {
    let needed = quorum === 'one' ? 1 : Math.floor(replicas.length / 2) + 1
    if (layout !== view.newest && rules.quorumOfTheLiving) {
      needed = Math.min(needed, replicas.filter((id) => !view.dead.includes(id)).length)
    }
    return replicas.filter((id) => answers.includes(id)).length >= needed
  })
}

/** The groups of replicas that a quorum needs. A client whose region has no replicas needs a majority of all. */
function groupsOf({ replicas, isByRegion }: Layout, quorum: Quorum, rules: Rules): NodeIds[] {
  const isEach = quorum === 'each' && rules.majorityInEachRegion
  const counted = replicas.filter((id) => isEach || regionOf(id) === quorum)
  return isByRegion && counted.length > 0
    ? [...Map.groupBy(counted, regionOf).values()]
    : [replicas]
}

/** Whether the answers are a quorum of every layout in force. */
export function isQuorum(view: View, answers: NodeIds, quorum: Quorum, rules: Rules): boolean {
  const layouts = rules.quorumInEveryLayout ? view.inForce : view.inForce.slice(0, 1)
  return layouts.every((layout) => isQuorumOf(layout, answers, quorum, { view, rules }))
}
