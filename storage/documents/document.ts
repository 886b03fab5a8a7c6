/**
 * The state of a document in a `crdt` bucket, and the join of concurrent states. docs/internals/documents.md explains
 * the design, and test/oracle/document-model.ts is its specification.
 */
import { type Actor, compareDots, type Dot } from '../versions/version-vector.ts'

/** A sequence of patches, each of which has seen the one before. It has the form of an actor. */
export type Writer = Actor

/** Identifies one patch. The timestamps of a writer only grow. */
export interface Tag {
  readonly writer: Writer
  readonly timeMs: number
}

/** A number of increments and their sum. */
export interface Tally {
  readonly count: number
  readonly sum: bigint
}

/** The increments of one counter by one writer. */
export interface Share {
  /** The timestamp of the last increment. */
  readonly timeMs: number
  readonly added: Tally
  /** The first increments, which a delete has seen. */
  readonly removed: Tally
}

export interface Counter {
  readonly shares: ReadonlyMap<Writer, Share>
  /** The sum of the shares of retired writers. */
  readonly base: bigint
  /** The latest timestamp that a delete of the counter has seen, or 0. */
  readonly clearedMs: number
}

/**
 * One place in a document. A *fact* is a string: the field's type, an element of its set, or the value of its register.
 * A fact holds until a state has seen all of its tags and lacks them.
 */
export interface Field {
  readonly facts: Map<string, readonly Tag[]>
  readonly children: Map<string, Field>
  counter: Counter | null
}

/** The facts that give a field its type, and the prefixes of the facts that continue with canonical JSON. */
export const facts = { object: 'o', set: 's', counter: 'c', element: 'e', register: 'r' } as const

/** The last patch of a writer that a state reflects. */
export interface Progress {
  readonly timeMs: number
  /** The counter of the version that stored the patch. */
  readonly counter: number
  /** The round in which the writer was found to have ended, or 0. */
  readonly endedIn: number
  /** The writer began on a state that may have been outdated, so its timestamps may be below the horizon of others. */
  readonly isDetached: boolean
}

export interface Document {
  readonly root: Field
  readonly writers: Map<Writer, Progress>
  /** Counts the rounds of retirement. */
  round: number
  /** The version that began the round. The next round waits until it has reached all replicas. */
  roundDot: Dot | null
  /** The latest timestamp of all retired writers. */
  horizonMs: number
  /** The detached writers that are retired, each with its last timestamp. */
  remembered: ReadonlyMap<Writer, number>
  /** The latest timestamp of the writers that `remembered` had no room for, or 0. */
  forgottenMs: number
  /** The timestamp of the last patch that named a TTL, or 0. */
  expirySetMs: number
}

/**
 * A writer is retired this many rounds after the round in which it was found to have ended. A proof does not cover the
 * patches that are made while it runs, so a healthy replica's state can be two rounds behind another.
 */
export const roundsToRetire = 3

export const noTally: Tally = { count: 0, sum: 0n }

export function emptyField(): Field {
  return { facts: new Map(), children: new Map(), counter: null }
}

export function emptyDocument(): Document {
  return {
    root: emptyField(),
    writers: new Map(),
    round: 0,
    roundDot: null,
    horizonMs: 0,
    remembered: new Map(),
    forgottenMs: 0,
    expirySetMs: 0
  }
}

export function isVacant({ facts, children, counter }: Field): boolean {
  return facts.size === 0 && children.size === 0 && counter === null
}

/** Whether `state` may not know the writers that `other` has retired. An old disk or a fallback wrote it. */
function isOutdated(state: Document, other: Document): boolean {
  return state.round + roundsToRetire <= other.round
}

/** Whether `state` has seen the patch with this tag, which `holder` reflects. */
export function hasSeen(state: Document, { writer, timeMs }: Tag, holder: Document): boolean {
  const listed = state.writers.get(writer)
  if (listed !== undefined) return listed.timeMs >= timeMs
  // The state has either retired the writer or never met it.
  if (state.remembered.has(writer)) return true
  const progress = holder.writers.get(writer)
  const isDetached = progress?.isDetached ?? holder.remembered.has(writer)
  const lastMs = progress?.timeMs ?? holder.remembered.get(writer) ?? timeMs
  if (lastMs > (isDetached ? state.forgottenMs : state.horizonMs)) return false
  if (isOutdated(state, holder))
    return progress === undefined && !isDetached && timeMs > holder.forgottenMs
  if (progress === undefined || (!isDetached && isOutdated(holder, state))) return true
  return progress.endedIn > 0 && progress.endedIn < state.round
}

/** Whether `state` has retired a writer that `holder` lists. */
function hasRetired(state: Document, writer: Writer, holder: Document): boolean {
  const timeMs = holder.writers.get(writer)?.timeMs ?? 0
  return !state.writers.has(writer) && hasSeen(state, { writer, timeMs }, holder)
}

/** The field of one state at the path that is being joined. */
interface Side {
  readonly state: Document
  readonly field: Field | undefined
}

/**
 * Joins concurrent states. The result depends neither on their order nor on repetitions. It is the state itself if
 * there is only one.
 */
export function join(states: readonly Document[]): Document {
  const [leader, ...followers] = states.toSorted(byRetirement)
  if (leader === undefined) return emptyDocument()
  if (followers.length === 0) return leader
  const writers = new Map(leader.writers)
  for (const state of followers) {
    for (const [writer, progress] of state.writers) {
      if (hasRetired(leader, writer, state)) continue
      writers.set(writer, joinProgress(writers.get(writer) ?? progress, progress))
    }
  }
  const sides = [leader, ...followers].map((state) => ({ state, field: state.root }))
  const { round, roundDot } = followers.reduce((a, b) => (b.round > a.round ? b : a), leader)
  const expirySetMs = Math.max(...states.map((state) => state.expirySetMs))
  const root = joinFields(leader, sides)
  return { ...leader, root, writers, round, roundDot, expirySetMs }
}

/** Puts the *leader* first: the state that has retired the most. The join takes the bases of counters from it alone. */
function byRetirement(a: Document, b: Document): number {
  const byDot = a.roundDot && b.roundDot ? compareDots(b.roundDot, a.roundDot) : 0
  return b.horizonMs - a.horizonMs || b.round - a.round || byDot || latestMsOf(b) - latestMsOf(a)
}

function joinProgress(a: Progress, b: Progress): Progress {
  const endedIn = Math.min(a.endedIn, b.endedIn) || a.endedIn || b.endedIn
  return { ...(b.timeMs > a.timeMs ? b : a), endedIn }
}

function joinFields(leader: Document, sides: readonly Side[]): Field {
  const joined = emptyField()
  for (const { state: holder, field } of sides) {
    for (const [fact, tags] of field?.facts ?? []) {
      const kept = joined.facts.get(fact) ?? []
      const isRemoved = (tag: Tag) =>
        sides.some(
          (side) => !hasTag(side.field?.facts.get(fact), tag) && hasSeen(side.state, tag, holder)
        )
      const added = tags.filter((tag) => !hasTag(kept, tag) && !isRemoved(tag))
      if (added.length > 0) joined.facts.set(fact, [...kept, ...added])
    }
  }
  for (const name of new Set(sides.flatMap(({ field }) => [...(field?.children.keys() ?? [])]))) {
    const below = sides.map(({ state, field }) => ({ state, field: field?.children.get(name) }))
    const child = joinFields(leader, below)
    if (!isVacant(child)) joined.children.set(name, child)
  }
  if (sides.some(({ field }) => field?.counter)) joined.counter = joinCounters(leader, sides)
  return joined
}

function hasTag(tags: readonly Tag[] | undefined, { writer, timeMs }: Tag): boolean {
  return tags?.some((tag) => tag.timeMs === timeMs && tag.writer === writer) ?? false
}

/** The first side is the leader's. */
function joinCounters(leader: Document, sides: readonly Side[]): Counter | null {
  const shares = new Map<Writer, Share>()
  for (const { state, field } of sides) {
    for (const [writer, share] of field?.counter?.shares ?? []) {
      if (hasRetired(leader, writer, state)) continue
      shares.set(writer, joinShares(shares.get(writer) ?? share, share))
    }
  }
  const own = sides[0]?.field?.counter
  let counter: Counter = { shares, base: own?.base ?? 0n, clearedMs: own?.clearedMs ?? 0 }
  for (const { state, field } of sides) {
    const clearedMs = field?.counter?.clearedMs ?? 0
    if (clearedMs <= (own?.clearedMs ?? 0)) continue
    const hasSeenShare = (writer: Writer) =>
      leader.writers.has(writer) && hasRetired(state, writer, leader)
    counter = cleared(counter, hasSeenShare, coversBases(state, clearedMs, leader) ? clearedMs : 0)
  }
  return orNull(counter)
}

/** Whether a delete that `state` made at `clearedMs` has seen all writers that `holder` has retired. */
function coversBases(state: Document, clearedMs: number, holder: Document): boolean {
  return clearedMs >= holder.horizonMs && !isOutdated(state, holder)
}

function joinShares(a: Share, b: Share): Share {
  const { timeMs, added } = b.added.count > a.added.count ? b : a
  return { timeMs, added, removed: b.removed.count > a.removed.count ? b.removed : a.removed }
}

/** Removes the selected shares whole, and the base unless `clearedMs` is 0. */
function cleared(
  counter: Counter,
  isSeen: (writer: Writer, share: Share) => boolean,
  clearedMs: number
): Counter {
  const shares = new Map(counter.shares)
  for (const [writer, share] of shares) {
    if (isSeen(writer, share)) shares.set(writer, { ...share, removed: share.added })
  }
  const base = clearedMs > 0 ? 0n : counter.base
  return { shares, base, clearedMs: Math.max(clearedMs, counter.clearedMs) }
}

export function orNull(counter: Counter): Counter | null {
  return counter.shares.size === 0 && counter.base === 0n && counter.clearedMs === 0
    ? null
    : counter
}

export function valueOfCounter(counter: Counter | null): bigint {
  let value = counter?.base ?? 0n
  for (const { added, removed } of counter?.shares.values() ?? []) value += added.sum - removed.sum
  return value
}

export function latestMsOf({ writers, horizonMs }: Document): number {
  return writers.values().reduce((latest, { timeMs }) => Math.max(latest, timeMs), horizonMs)
}

/** The part of a document that a delete may remove. */
export interface Sight {
  /** The state that the client has read, or the document itself. Its facts are not needed. */
  readonly state: Document
  readonly sees: (tag: Tag) => boolean
}

/**
 * Returns a copy of a field of `holder` without the facts and increments in sight. `seen` is the same field in the
 * state of the sight. The shares stay, so that the join can subtract them from concurrent states.
 */
export function withoutSeen(
  field: Field,
  seen: Field | undefined,
  sight: Sight,
  holder: Document
): Field {
  const rest = emptyField()
  for (const [fact, tags] of field.facts) {
    const unseen = tags.filter((tag) => !sight.sees(tag))
    if (unseen.length > 0) rest.facts.set(fact, unseen)
  }
  for (const [name, child] of field.children) {
    const left = withoutSeen(child, seen?.children.get(name), sight, holder)
    if (!isVacant(left)) rest.children.set(name, left)
  }
  if (field.counter === null) return rest
  const shares = new Map(field.counter.shares)
  for (const [writer, { added }] of seen?.counter?.shares ?? []) {
    const share = shares.get(writer)
    if (share === undefined || added.count > share.added.count) continue
    shares.set(writer, joinShares(share, { ...share, removed: added }))
  }
  const seenMs = latestMsOf(sight.state)
  const hasBase = seenMs > field.counter.clearedMs && coversBases(sight.state, seenMs, holder)
  const isSeen = (writer: Writer, { timeMs }: Share) => sight.sees({ writer, timeMs })
  rest.counter = cleared({ ...field.counter, shares }, isSeen, hasBase ? seenMs : 0)
  return rest
}
