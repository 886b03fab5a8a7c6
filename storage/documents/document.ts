/**
 * The state of a document in a `crdt` bucket, and the join of concurrent states. docs/internals/documents.md explains
 * the design, and test/models/documents/document-model.ts is its specification.
 */
import type { Dot } from '../versions/version-vector.ts'
import {
  type Counter,
  cleared,
  joinIncrements,
  noIncrements,
  selectShares,
  withRemoved
} from './counter.ts'
import {
  hasRetired,
  hasSeen,
  isSameDocument,
  retiredThrough,
  type Tag,
  type Writer,
  type WriterProgress,
  type WriterTable
} from './writers.ts'

/**
 * One place in a document. A *fact* is a string: the field's type, an element of its set, or the value of its register.
 * A fact holds until each of its tags is removed: a state has seen the tag and lacks it, or a delta names it.
 */
export interface Field {
  readonly facts: Map<string, readonly Tag[]>
  readonly children: Map<string, Field>
  counter: Counter | null
}

/** The facts that give a field its type, and the prefixes of the facts that continue with canonical JSON. */
export const factCodes = {
  object: 'o',
  set: 's',
  counter: 'c',
  element: 'e',
  register: 'r'
} as const

const removalPrefix = '-'

/**
 * Returns the name under which a delta lists the tags that it has removed from a fact. All values of a register share one
 * name, because a tag belongs to only one of them.
 */
export function removalOf(fact: string): string {
  return removalPrefix + (fact.startsWith(factCodes.register) ? factCodes.register : fact)
}

export function isRemovalName(fact: string): boolean {
  return fact.startsWith(removalPrefix)
}

/**
 * A `full` state holds all that its coordinator knew, and a `delta` only the changes of its own writers. A join that
 * includes a delta is `unconfirmed`. An `outline` is the part of a state that fits into a causal context if its counters do not.
 */
export const stateKinds = ['full', 'delta', 'unconfirmed', 'outline'] as const

/** The state of a document: its fields, and the writers whose patches it has seen. */
export interface Document extends WriterTable {
  readonly kind: (typeof stateKinds)[number]
  root: Field
  /** The version that began the round. The next round waits until it has reached all replicas. */
  roundDot: Dot | null
  /** Set in a delta that has shortened the TTL: the encoded state that it has seen, which expires with it. */
  readonly shortened: Uint8Array | null
}

export function emptyField(): Field {
  return { facts: new Map(), children: new Map(), counter: null }
}

export function emptyDocument(): Document {
  return {
    kind: 'full',
    root: emptyField(),
    writers: new Map(),
    round: 0,
    roundDot: null,
    founders: [],
    shortened: null
  }
}

/** Whether a field holds nothing, so that its parent can drop it. */
export function isVacant({ facts, children, counter }: Field): boolean {
  return facts.size === 0 && children.size === 0 && counter === null
}

/** Copies a field and all fields below it. `change` returns the facts and the counter of each. */
export function mapFields(field: Field, change: (field: Field) => Omit<Field, 'children'>): Field {
  const { facts, counter } = change(field)
  const children = new Map<string, Field>()
  for (const [name, child] of field.children) {
    const mapped = mapFields(child, change)
    if (!isVacant(mapped)) children.set(name, mapped)
  }
  return { facts, children, counter }
}

export function copyField(field: Field): Field {
  return mapFields(field, ({ facts, counter }) => ({ facts: new Map(facts), counter }))
}

/** Returns the counter of a field, unless it is deleted. A deleted counter stays for a while, to be subtracted from concurrent states. */
export function liveCounterOf(field: Field): Counter | null {
  return field.facts.has(factCodes.counter) ? field.counter : null
}

export function withoutDeletedCounters(state: Document): Document {
  const root = mapFields(state.root, (field) => ({ ...field, counter: liveCounterOf(field) }))
  return { ...state, root }
}

/** The field of one state at the path that is being joined. */
interface Side {
  readonly state: Document
  readonly field: Field | undefined
}

/**
 * Joins concurrent states. The result depends neither on their order nor on repetitions. It is the state
 * itself if there is only one, and that is full.
 */
export function join(given: readonly Document[]): Document {
  const full = given.filter(({ kind }) => kind !== 'delta').sort((a, b) => b.round - a.round)
  // The leader is the state of the latest round, which decides which writers have retired.
  const [leader = emptyDocument()] = full
  if (given.every((state) => state === leader)) return leader
  // A state from a retired round exists only in a row that has reverted. The leader has all its patches.
  const isOutdated = (state: Document) =>
    state.kind === 'full' &&
    isSameDocument(state, leader) &&
    Math.max(1, state.round) <= retiredThrough(leader)
  const states = given.filter((state) => !isOutdated(state))
  const writers = joinWriters(states, leader)
  const founders = new Set(states.flatMap((state) => foundersFrom(state, leader)))
  const kind = full.length === given.length ? 'full' : 'unconfirmed'
  const joined: Document = { ...leader, kind, writers, founders: [...founders] }
  joined.root = joinFields(
    joined,
    states.map((state) => ({ state, field: state.root }))
  )
  return joined
}

/** Returns the furthest progress of each writer that the leader has not retired. */
function joinWriters(states: readonly Document[], leader: Document): Map<Writer, WriterProgress> {
  const writers = new Map<Writer, WriterProgress>()
  for (const [writer, progress] of states.flatMap((state) => [...state.writers])) {
    const other = writers.get(writer) ?? progress
    const latest = other.timeMs > progress.timeMs ? other : progress
    writers.set(writer, { ...latest, closedIn: Math.max(other.closedIn, progress.closedIn) })
  }
  for (const [writer, progress] of writers) if (hasRetired(leader, progress)) writers.delete(writer)
  return writers
}

/**
 * Returns the founders that a state adds to the join. A state from before the first round adds none once the leader has had
 * a round. A delta may name the founders of an earlier document, so it adds only those that are its own writers.
 */
function foundersFrom(
  { kind, round, founders, writers }: Document,
  leader: Document
): readonly Writer[] {
  if (round === 0 && leader.round > 0) return []
  return kind === 'delta' ? founders.filter((writer) => writers.has(writer)) : founders
}

/** Joins the fields that the states have at one path, and all fields below them. */
function joinFields(result: WriterTable, sides: readonly Side[]): Field {
  const joined: Field = { facts: joinFacts(sides), children: new Map(), counter: null }
  for (const name of new Set(sides.flatMap(({ field }) => [...(field?.children.keys() ?? [])]))) {
    const below = sides.map(({ state, field }) => ({ state, field: field?.children.get(name) }))
    const child = joinFields(result, below)
    if (!isVacant(child)) joined.children.set(name, child)
  }
  const counter = sides.some(({ field }) => field?.counter) ? joinCounters(result, sides) : null
  if (counter === null) return joined
  const isDeleted = !joined.facts.has(factCodes.counter)
  joined.counter = isDeleted ? cleared(counter, result) : counter
  return joined
}

/** Keeps each tag that no state has removed. Of two copies of a tag, the one with the later `closedIn` stays. */
function joinFacts(sides: readonly Side[]): Field['facts'] {
  const facts: Field['facts'] = new Map()
  for (const { field } of sides) {
    for (const [fact, tags] of field?.facts ?? []) {
      if (isRemovalName(fact)) continue
      for (const tag of tags) {
        const kept = facts.get(fact) ?? []
        const copy = findTag(kept, tag)
        if (copy !== undefined && copy.closedIn >= tag.closedIn) continue
        if (copy === undefined && sides.some((side) => hasRemoved(side, fact, tag))) continue
        facts.set(fact, [...kept.filter((other) => other !== copy), tag])
      }
    }
  }
  return facts
}

/** Whether a state has seen the tag and lacks it, or is a delta that lists the tag as removed. */
function hasRemoved({ state, field }: Side, fact: string, tag: Tag): boolean {
  if (hasSeen(state, tag)) return findTag(field?.facts.get(fact), tag) === undefined
  return findTag(field?.facts.get(removalOf(fact)), tag) !== undefined
}

export function findTag(
  tags: readonly Tag[] | undefined,
  { writer, timeMs }: Tag
): Tag | undefined {
  return tags?.find((tag) => tag.timeMs === timeMs && tag.writer === writer)
}

/** Joins the counters of a field. Returns null if no increment is left, and the field therefore needs no counter. */
function joinCounters(result: WriterTable, sides: readonly Side[]): Counter | null {
  const isListed = ({ writer }: Tag) => result.writers.has(writer)
  // The states of the latest round have the same base, unless one of them has dropped the counter as deleted.
  let added = sides
    .filter(({ state }) => state.round === result.round)
    .map(({ field }) => field?.counter?.added ?? noIncrements)
    .reduce((a, b) => (b.round < a.round ? b : a))
  let removed = noIncrements
  for (const { state, field } of sides) {
    const counter = field?.counter
    if (!counter) continue
    added = joinIncrements(added, selectShares(counter.added, isListed))
    const known = isSameDocument(state, result)
      ? counter.removed
      : selectShares(counter.removed, isListed)
    removed = joinIncrements(removed, known)
  }
  if (added.shares.size === 0 && added.round === 0) return null
  return withRemoved({ added, removed: noIncrements }, removed, result)
}
