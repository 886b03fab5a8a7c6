import { assert } from '../../core/assert.ts'
import type { Version, Versions } from './version.ts'
import { type Actor, incarnationOf, makeActor } from './version-vector.ts'

/**
 * Removes the superseded versions in O(n log n). It counts the intervals that contain each dot, and keeps a version if
 * they all belong to its own causal context.
 */
export function notSuperseded(versions: Versions): Versions {
  const intervalsByVersion = versions.map(intervalsOf)
  const intervals = intervalsByVersion.flat()
  const starts = intervals.map(({ start }) => start).sort()
  const ends = intervals.map(({ end }) => end).sort()
  return versions.filter(({ dot }, i) => {
    const at = positionOf(dot.actor, dot.counter)
    const covering =
      countWhile(starts, (start) => start <= at) - countWhile(ends, (end) => end < at)
    const ownIntervals = intervalsByVersion[i] ?? []
    const own = ownIntervals.filter(({ start, end }) => start <= at && at <= end).length
    assert(covering >= own, "the intervals that cover a dot include those of the dot's version")
    return covering === own
  })
}

/** Encodes an incarnation and a counter like an actor, so that positions and actors sort together. */
function positionOf(actor: Actor, counter: number): string {
  return makeActor(incarnationOf(actor), counter)
}

/** The ranges of positions that the causal context of a version covers, with both ends included. */
function intervalsOf({ causalContext }: Version) {
  return [...causalContext]
    .map(([start, counter]) => ({ start, end: positionOf(start, counter) }))
    .filter(({ start, end }) => start <= end)
}

/** Counts the leading positions for which the predicate holds, by binary search. It must hold for no later one. */
function countWhile(sorted: readonly string[], holds: (position: string) => boolean): number {
  let first = 0
  let end = sorted.length
  while (first < end) {
    const middle = (first + end) >>> 1
    if (holds(sorted[middle] ?? '')) first = middle + 1
    else end = middle
  }
  return first
}
