/** Removes old writers and deleted counters from a state, so that a document does not grow. See docs/internals/documents.md. */

import { ByteReader } from '../../core/bytes.ts'
import { isState } from '../versions/lifetime.ts'
import type { Versions } from '../versions/version.ts'
import {
  counterMax,
  type Dot,
  epochOf,
  incarnationOf,
  type VersionVector
} from '../versions/version-vector.ts'
import { type Increments, withLargerBase } from './counter.ts'
import { type Document, liveCounterOf, mapFields } from './document.ts'
import { decodeStateHead } from './document-codec.ts'
import { stateBytesOf } from './document-versions.ts'
import { hasRetired, retiredThrough, type Tag, type Writer } from './writers.ts'

/** Whether a write has reached all replicas. */
export type IsProven = (dot: Dot) => boolean

/** A state may keep this many deleted counters, and this many open writers, without a round. */
const untidyMax = 16

/** Returns the round that should begin, or null. A patch may begin it after a read from all replicas that starts later. */
export function dueRound(versions: Versions, isProven: IsProven): number | null {
  const [head] = versions
    .filter(isState)
    .map((version) => decodeStateHead(new ByteReader(stateBytesOf(version))))
    .filter(({ kind }) => kind === 'full')
    .sort((a, b) => b.round - a.round)
  if (!head?.roundDot || !isProven(head.roundDot)) return null
  const open = [...head.writers.values()].filter(({ closedIn }) => closedIn === 0)
  // The writer of an imported document has the epoch 0, and makes only one patch.
  const hasEnded = (actor: Writer) =>
    epochOf(actor) === 0 || isProven({ actor, counter: counterMax })
  const isDue =
    Math.max(open.length, head.deletedCounters) > untidyMax || head.writers.keys().some(hasEnded)
  return isDue ? head.round + 1 : null
}

/** Begins the next round with the version `dot`. It closes all open writers, and retires the writers that were closed three rounds ago. */
export function beginRound(state: Document, dot: Dot): void {
  const { writers } = state
  state.round++
  state.roundDot = dot
  for (const [writer, progress] of writers) {
    writers.set(writer, { ...progress, closedIn: progress.closedIn || state.round })
  }
  const closed = <T extends Tag>(tag: T): T => ({
    ...tag,
    closedIn: (writers.get(tag.writer) ?? tag).closedIn
  })
  const closedIncrements = (increments: Increments): Increments => ({
    ...increments,
    shares: new Map([...increments.shares].map(([writer, share]) => [writer, closed(share)]))
  })
  state.root = mapFields(state.root, (field) => {
    const facts = new Map([...field.facts].map(([fact, tags]) => [fact, tags.map(closed)]))
    // A deleted counter goes one round after its last share. The gap tells its writers from those of its successor.
    const counter = field.counter?.added.shares.size === 0 ? liveCounterOf(field) : field.counter
    if (counter === null) return { facts, counter }
    const added = withLargerBase(closedIncrements(counter.added), state)
    return { facts, counter: { added, removed: closedIncrements(counter.removed) } }
  })
  for (const [writer, progress] of writers) if (hasRetired(state, progress)) writers.delete(writer)
}

/** Returns a causal context without the ended incarnations whose writers are all retired. */
export function withoutRetired(
  context: VersionVector,
  state: Document,
  held: Versions,
  isProven: IsProven
): VersionVector {
  if (retiredThrough(state) === 0) return context
  const needed = new Set(
    [...state.writers.keys(), ...held.map(({ dot }) => dot.actor)].map(incarnationOf)
  )
  const isKept = (actor: Writer) =>
    needed.has(incarnationOf(actor)) || !isProven({ actor, counter: counterMax })
  return new Map([...context].filter(([actor]) => isKept(actor)))
}
