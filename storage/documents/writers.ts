/** The writers of a document. Their table tells which patches a state has seen. */
import type { Actor } from '../versions/version-vector.ts'

/** A sequence of patches, each of which has seen the one before. It has the form of an actor. */
export type Writer = Actor

/** Identifies one patch. The timestamps of a writer only grow. */
export interface Tag {
  readonly writer: Writer
  readonly timeMs: number
  /** The round that closed the writer, or 0. It tells which states have seen the patch once the writer is retired. */
  readonly closedIn: number
}

/** The last patch of a writer that a state reflects. */
export interface WriterProgress extends Omit<Tag, 'writer'> {
  /** The counter of the version that stored the patch. */
  readonly counter: number
}

export interface WriterTable {
  /** The writers that are not retired. */
  readonly writers: Map<Writer, WriterProgress>
  /** Counts the rounds of retirement. It is 0 in a delta. */
  round: number
  /** The first writers. They tell the document from an earlier one under its key, which has counted rounds of its own. */
  founders: readonly Writer[]
}

/**
 * The round after a writer was closed tells all replicas of that, and the next one collects its last patches. So the
 * third can retire it: every concurrent state then has those patches too.
 */
export const roundsToRetire = 3

/** The state has retired exactly the writers that were closed up to this round. */
export function retiredThrough({ round }: WriterTable): number {
  return Math.max(0, round - roundsToRetire)
}

export function hasRetired(state: WriterTable, { closedIn }: Pick<Tag, 'closedIn'>): boolean {
  return closedIn > 0 && closedIn <= retiredThrough(state)
}

export function hasSeen(state: WriterTable, tag: Tag): boolean {
  const listed = state.writers.get(tag.writer)
  return listed === undefined ? hasRetired(state, tag) : listed.timeMs >= tag.timeMs
}

export function isSameDocument(a: WriterTable, b: WriterTable): boolean {
  return a.founders.some((writer) => b.founders.includes(writer))
}
