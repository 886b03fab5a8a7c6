import { findById, mapById } from '../core/lists.ts'
import { compareById } from '../core/order.ts'
import type { Claimant } from './claim/claimant.ts'
import { type ReplicaRequest, type Replication, unnamedRegion } from './replication.ts'

/** An assignment of replicas to partitions. */
export interface Placement {
  /** Sorted by id. */
  readonly members: readonly Claimant[]
  readonly replication: Replication
  /** By partition, the owner first. Empty in a layout that is kept only for the history. */
  readonly replicas: readonly (readonly string[])[]
}

/**
 * The facts about a layout, in the order in which they become true. See docs/internals/membership.md.
 *
 * - `announced`: its new replicas are being filled. They get writes, but do not count.
 * - `inForce`: a request needs its quorum in this layout and in the older ones.
 * - `complete`: the older layouts no longer count. Their replicas hand over their rows.
 * - `settled`: no former replica holds rows, so watermarks may rise again.
 */
export const layoutStates = ['announced', 'inForce', 'complete', 'settled'] as const

export type LayoutState = (typeof layoutStates)[number]

type Attributes = Partial<Pick<Claimant, 'zone' | 'region' | 'weight'>>

/** One part of a change, as an operator asked for it. `node` and `by` may name hosts, as `HostNames` explains. */
export type ChangeStep =
  | { readonly action: 'join' | 'leave'; readonly node: string }
  | { readonly action: 'remove'; readonly node: string; readonly force?: boolean }
  | { readonly action: 'replace'; readonly node: string; readonly by: string }
  | ({ readonly action: 'set'; readonly node: string } & Attributes)
  | { readonly action: 'replicas'; readonly replicas: ReplicaRequest }
  | { readonly action: 'cancel' }

/** A numbered placement in the cluster metadata. Layout 0 founds the cluster. */
export interface Layout extends Placement {
  readonly number: number
  /** A unique id. Of two layouts with the same number, the one with the greater id wins. */
  readonly id: string
  /** The id of the newest layout that the announcing node knew. */
  readonly parent: string
  readonly steps: readonly ChangeStep[]
  /** The nodes that count as dead once this layout is in force. */
  readonly dead: readonly string[]
  /** Wall-clock times, for operators. `finishedMs` is 0 until the layout is complete. */
  readonly startedMs: number
  readonly finishedMs: number
  /** The rows that the filling has transferred, as of the last change of state. */
  readonly rowsMoved: number
  readonly bytesMoved: number
  readonly state: LayoutState
}

/** The steps that wait for a commit. The greater version wins a merge, then the greater writer. */
export interface Staged {
  readonly version: number
  readonly writer: string
  readonly steps: readonly ChangeStep[]
}

export const nothingStaged: Staged = { version: 0, writer: '', steps: [] }

/** The layouts before the last settled one that stay in the history. */
const historyMax = 32

/** Builds a `set` step. Its fields always have the same order, because the digest of a plan depends on that. */
export function setStep(
  node: string,
  { zone, region, weight }: { readonly [Name in keyof Attributes]?: Attributes[Name] | undefined }
): ChangeStep {
  return {
    action: 'set',
    node,
    ...(zone !== undefined && { zone }),
    ...(region && { region }),
    ...(weight && { weight })
  }
}

export function hasReached({ state }: Layout, wanted: LayoutState): boolean {
  return layoutStates.indexOf(state) >= layoutStates.indexOf(wanted)
}

export function compareLayouts(a: Layout, b: Layout): number {
  return a.number - b.number || compareById(a, b)
}

/** The newest layout that has reached the state, and all later ones. */
export function layoutsSince(layouts: readonly Layout[], state: LayoutState): readonly Layout[] {
  const first = layouts.findLastIndex((layout) => hasReached(layout, state))
  return layouts.slice(Math.max(0, first))
}

/** Merges two sorted lists. Returns `ours` itself if `theirs` adds nothing. */
export function mergeLayouts(
  ours: readonly Layout[],
  theirs: readonly Layout[]
): readonly Layout[] {
  const byId = mapById(ours)
  for (const layout of theirs) {
    const known = byId.get(layout.id)
    byId.set(layout.id, known === undefined ? layout : mergeFacts(known, layout))
  }
  const all = [...byId.values()].sort(compareLayouts)
  const current = layoutsSince(all, 'settled')
  const history = all.slice(0, all.length - current.length).slice(-historyMax)
  const merged = [...history.map(withoutTable), ...current]
  const isSame = merged.length === ours.length && merged.every((layout, i) => layout === ours[i])
  return isSame ? ours : merged
}

function mergeFacts(a: Layout, b: Layout): Layout {
  const facts = {
    state: hasReached(a, b.state) ? a.state : b.state,
    finishedMs: Math.max(a.finishedMs, b.finishedMs),
    rowsMoved: Math.max(a.rowsMoved, b.rowsMoved),
    bytesMoved: Math.max(a.bytesMoved, b.bytesMoved)
  }
  const isKnown = Object.entries(facts).every(([name, fact]) => a[name as keyof Layout] === fact)
  return isKnown ? a : { ...a, ...facts }
}

function withoutTable(layout: Layout): Layout {
  return layout.replicas.length === 0 ? layout : { ...layout, members: [], replicas: [] }
}

export function mergeStaged(a: Staged, b: Staged): Staged {
  const order = ({ writer, steps }: Staged) => writer + JSON.stringify(steps)
  return b.version > a.version || (b.version === a.version && order(b) > order(a)) ? b : a
}

export function includesMember({ members }: Placement, id: string): boolean {
  return members.some((member) => member.id === id)
}

/** The region in which a member holds its replicas in this layout. */
export function regionIn({ members, replication }: Placement, id: string): string {
  if (replication.has(unnamedRegion)) return unnamedRegion
  return findById(members, id)?.region ?? unnamedRegion
}

/** The number of partitions of which the node is a replica. */
export function copiesOn(id: string, { replicas }: Placement): number {
  return replicas.filter((ids) => ids.includes(id)).length
}
