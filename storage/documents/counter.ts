/** The counters of a document. A counter is the sum of its increments, less those that a delete has seen. */
import { hasRetired, retiredThrough, type Tag, type Writer, type WriterTable } from './writers.ts'

/** The first `count` increments of one counter by one writer, with the tag of the last. */
export interface WriterShare extends Tag {
  readonly count: number
  readonly sum: bigint
}

/** A set of increments. */
export interface Increments {
  readonly shares: ReadonlyMap<Writer, WriterShare>
  /** The sum of the shares of retired writers. */
  readonly base: bigint
  /**
   * The base of `added` holds the writers that were closed from this round on, and that of `removed` those that were
   * closed up to it. It is 0 if there is no base.
   */
  readonly round: number
}

export interface Counter {
  readonly added: Increments
  /** A subset of `added`. */
  readonly removed: Increments
}

export const noIncrements: Increments = { shares: new Map(), base: 0n, round: 0 }
export const zeroCounter: Counter = { added: noIncrements, removed: noIncrements }

/** A writer that is open in one state is closed in the round of that state, or at most this many rounds later. */
const roundsToClose = 2

export function valueOfCounter(counter: Counter | null): bigint {
  return counter === null ? 0n : sumOf(counter.added) - sumOf(counter.removed)
}

function sumOf({ shares, base }: Increments): bigint {
  return shares.values().reduce((sum, share) => sum + share.sum, base)
}

export function incremented(counter: Counter | null, tag: Tag, by: bigint): Counter {
  const { added, removed } = counter ?? zeroCounter
  const { count = 0, sum = 0n } = added.shares.get(tag.writer) ?? {}
  const shares = new Map(added.shares).set(tag.writer, { ...tag, count: count + 1, sum: sum + by })
  return { added: { ...added, shares }, removed }
}

/** Returns the shares that pass the test, without the base. */
export function selectShares(
  increments: Increments,
  isWanted: (share: WriterShare) => boolean
): Increments {
  return {
    ...noIncrements,
    shares: new Map([...increments.shares].filter(([, share]) => isWanted(share)))
  }
}

/** Returns the longest share of each writer, and the base of the latest round. */
export function joinIncrements(a: Increments, b: Increments): Increments {
  const shares = new Map(a.shares)
  for (const [writer, share] of b.shares) {
    const other = shares.get(writer) ?? share
    const closedIn = Math.max(share.closedIn, other.closedIn)
    shares.set(writer, { ...(other.count > share.count ? other : share), closedIn })
  }
  return { ...(b.round > a.round ? b : a), shares }
}

/** Turns the increments that a state holds into those that its delete removes. An open writer gets the earliest round that can close it. */
export function asRemoved({ shares, base, round }: Increments, state: WriterTable): Increments {
  const dated = new Map<Writer, WriterShare>()
  for (const [writer, share] of shares) {
    const closedIn = state.writers.get(writer)?.closedIn || Math.max(1, state.round)
    dated.set(writer, { ...share, closedIn })
  }
  return { shares: dated, base, round: round && retiredThrough(state) }
}

/**
 * Removes further increments from a counter of `state`. They may come from a state of any age, so this leaves out those
 * that the removed base already holds, and those of an earlier counter under the same name.
 */
export function withRemoved(
  { added, removed }: Counter,
  more: Increments,
  state: WriterTable
): Counter {
  const all = joinIncrements(removed, more)
  const isInBase = (first: number, last: number) =>
    added.round > 0 && last >= added.round && first <= retiredThrough(state)
  const { base, round } =
    [all, removed].find((one) => isInBase(one.round, one.round)) ?? noIncrements
  const shares = new Map<Writer, WriterShare>()
  for (const [writer, share] of all.shares) {
    const { closedIn, count } = share
    const held = added.shares.get(writer)
    if (held !== undefined) shares.set(writer, count > held.count ? { ...held, closedIn } : share)
    else if (state.writers.has(writer) || closedIn <= round) continue
    else if (isInBase(closedIn, closedIn + roundsToClose)) shares.set(writer, share)
  }
  return { added, removed: { shares, base, round } }
}

/** Removes all increments. */
export function cleared({ added }: Counter, state: WriterTable): Counter {
  return { added, removed: asRemoved(added, state) }
}

/** Moves the shares of the writers that `state` retires into the base. */
export function withLargerBase(added: Increments, state: WriterTable): Increments {
  const rest = selectShares(added, (share) => !hasRetired(state, share))
  if (rest.shares.size === added.shares.size) return added
  return { ...rest, base: sumOf(added) - sumOf(rest), round: added.round || retiredThrough(state) }
}
