/** Removes ended writers from a state, so that restarts do not make a document grow. See docs/internals/documents.md. */
import type { Versions } from '../versions/version.ts'
import {
  counterMax,
  type Dot,
  epochOf,
  incarnationOf,
  type VersionVector
} from '../versions/version-vector.ts'
import {
  type Document,
  type Field,
  isVacant,
  orNull,
  roundsToRetire,
  valueOfCounter,
  type Writer
} from './document.ts'

/** A state remembers this many retired writers that were detached. Each takes about 21 bytes. */
const rememberedMax = 64

/** Begins a round of retirement if one is due, and returns the causal context without the retired incarnations. */
export function retire(
  state: Document,
  dot: Dot,
  past: VersionVector,
  held: Versions,
  isProven: (dot: Dot) => boolean
): VersionVector {
  if (state.roundDot !== null && !isProven(state.roundDot)) return past
  const isOver = (actor: string) => isProven({ actor, counter: counterMax })
  const byIncarnation = Map.groupBy(state.writers.keys(), incarnationOf)
  const hasSuccessor = (writer: Writer) =>
    byIncarnation
      .get(incarnationOf(writer))
      ?.some((actor) => actor > writer && isProven({ actor, counter: epochOf(actor) })) === true
  // The writer of an imported document has the epoch 0, and makes only one patch.
  const hasEnded = (writer: Writer) =>
    epochOf(writer) === 0 || isOver(writer) || hasSuccessor(writer)
  if (!beginRound(state, dot, hasEnded) || state.horizonMs === 0) return past
  const needed = [...state.writers.keys(), ...held.map((version) => version.dot.actor)]
  const kept = new Set(needed.map(incarnationOf))
  return new Map([...past].filter(([actor]) => kept.has(incarnationOf(actor)) || !isOver(actor)))
}

/**
 * Begins a round with the version `dot`, if a writer has ended. Returns whether it did. The caller must know that the
 * previous round has reached all replicas. `hasEnded` means that the state has the last patch of that writer.
 */
function beginRound(state: Document, dot: Dot, hasEnded: (writer: Writer) => boolean): boolean {
  const ended = [...state.writers].filter(
    ([writer, { endedIn }]) => endedIn > 0 || hasEnded(writer)
  )
  if (ended.length === 0) return false
  const round = ++state.round
  state.roundDot = dot
  for (const [writer, progress] of ended) {
    const endedIn = progress.endedIn || round
    if (endedIn + roundsToRetire > round) state.writers.set(writer, { ...progress, endedIn })
    else {
      state.writers.delete(writer)
      state.horizonMs = Math.max(state.horizonMs, progress.timeMs)
      if (progress.isDetached) remember(state, writer, progress.timeMs)
    }
  }
  addRetiredToBases(state.root, state)
  return true
}

function remember(state: Document, writer: Writer, timeMs: number): void {
  const latest = [...state.remembered, [writer, timeMs] as const].sort(([, a], [, b]) => b - a)
  state.remembered = new Map(latest.slice(0, rememberedMax))
  state.forgottenMs = Math.max(state.forgottenMs, latest[rememberedMax]?.[1] ?? 0)
}

function addRetiredToBases(field: Field, state: Document): void {
  for (const [name, child] of field.children) {
    addRetiredToBases(child, state)
    if (isVacant(child)) field.children.delete(name)
  }
  if (field.counter === null) return
  const shares = new Map([...field.counter.shares].filter(([writer]) => state.writers.has(writer)))
  const base = valueOfCounter(field.counter) - valueOfCounter({ shares, base: 0n, clearedMs: 0 })
  const clearedMs = field.counter.clearedMs < state.horizonMs ? 0 : field.counter.clearedMs
  field.counter = orNull({ shares, base, clearedMs })
}
