/** Turns patches into a version of a document's row. */
import { AnnealError } from '../../core/errors.ts'
import { siblingsCeiling } from '../../core/limits.ts'
import type { ObjectKey } from '../rows/keys.ts'
import type { AppliedWrite, Held, WriteRules } from '../versions/apply-write.ts'
import type { DotGenerator } from '../versions/dot-generator.ts'
import { expiredStates, isState } from '../versions/lifetime.ts'
import { merge } from '../versions/merge.ts'
import { valueBytesOf } from '../versions/object-codec.ts'
import {
  contextOf,
  hasDot,
  hashContent,
  latestTimeOf,
  type Version,
  type Versions
} from '../versions/version.ts'
import {
  condensed,
  covers,
  emptyVector,
  epochOf,
  isOfIncarnation,
  makeActor
} from '../versions/version-vector.ts'
import { type JoinedRow, joinRow, type StoredState } from './document-versions.ts'
import { Draft } from './draft.ts'
import type { PatchGroup } from './patch.ts'
import { beginRound, type IsProven, withoutRetired } from './retirement.ts'
import { isSameDocument } from './writers.ts'

/** The result of the read from other replicas that a coordinator makes just before a patch. */
export interface Confirmation {
  /** The coordinator's own versions before the read. */
  readonly held: Versions
  /** The versions that the read found, without resurrected ones. */
  readonly found: Versions
  /** The read has found every extension of the TTL up to this time, so an earlier expiry is final. */
  readonly finalMs: number
  /** The round that the patch may begin, or null. */
  readonly round: number | null
}

export interface PatchRules {
  readonly isProven: IsProven
  /** Null on a fallback, and on a replica that no other replica has answered. */
  readonly confirmation: Confirmation | null
  readonly stateBytesMax: number
}

/** The deltas of several nodes must fit into one row when they meet. */
const statesMax = siblingsCeiling / 2

/**
 * Applies the patches to the join of the row's states, and merges a new version into the row. If the row is confirmed,
 * that is a full state which supersedes the others. Otherwise it is a delta. The row must be loaded with its values.
 *
 * Errors: the error of the first patch if there is nothing to write; `too_many_siblings` for a delta.
 */
export function applyPatches(
  key: ObjectKey,
  held: Held,
  group: PatchGroup,
  dotGenerator: DotGenerator,
  rules: WriteRules,
  patchRules: PatchRules
): AppliedWrite {
  const { versions } = held
  const { isProven, confirmation, stateBytesMax } = patchRules
  const { dot: next, localActor, last } = generate(key, held, dotGenerator)
  const fresh = makeActor(dotGenerator.incarnation, next.counter)
  const row = joinRow(versions, rules.nowMs)
  const { state } = row
  const isFull = isConfirmed(versions, rules.nowMs, patchRules)
  const beginsRound = isFull && confirmation?.round === state.round + 1
  if (beginsRound) beginRound(state, next)
  if (isFull) state.roundDot ??= next
  if (state.founders.length === 0) state.founders = [fresh]
  const isOpen = (writer: string) =>
    isOfIncarnation(writer, dotGenerator.incarnation) &&
    state.writers.get(writer)?.counter === last &&
    state.writers.get(writer)?.closedIn === 0
  const open = state.writers.keys().find(isOpen)
  const earlier = isFull ? undefined : deltaToContinue(row, open, isProven)
  const writer = (isFull ? open : earlier?.version.dot.actor) ?? fresh
  const dot = isFull ? next : { actor: writer, counter: next.counter }
  const draft = new Draft(row, {
    ...rules,
    writer,
    counter: dot.counter,
    isFull,
    earlier,
    stateBytesMax
  })
  const refusal = draft.applyAll(group)
  // Only rounds make room in a document that is full of deleted counters, so a refusal must not hold them up.
  if (refusal !== null && !(beginsRound && refusal.code === 'value_too_large')) throw refusal
  const causalContext = isFull
    ? withoutRetired(condensed(contextOf(versions)), state, versions, isProven)
    : contextOf(earlier ? [earlier.version] : [])
  const payload = draft.payload()
  const version = { ...payload, dot, causalContext, contentHash: hashContent(dot, payload) }
  const merged = merge(versions, [version], rules.mode)
  if (!isFull && (merged.length > statesMax || valueBytesOf(merged) > rules.objectBytesMax)) {
    const message = `this node holds ${versions.length} states of the document, and needs another replica to join them: nothing was written; retry when one is reachable`
    throw new AnnealError('too_many_siblings', message, { siblingsMax: statesMax, stored: false })
  }
  dotGenerator.noteOnRow(key, version, rules.mode)
  // The node that answers the client derives the context from the object.
  return {
    versions: merged,
    localActor,
    version,
    context: emptyVector,
    headsOnly: false,
    contextTimeMs: version.timeMs
  }
}

/** Generates a dot. `last` is the counter of this node's last write of the key, or null if the row may lack that write. */
function generate(key: ObjectKey, { versions, localActor }: Held, dotGenerator: DotGenerator) {
  const context = contextOf(versions)
  if (dotGenerator.isAheadOfMe(context)) dotGenerator.renew()
  const generated = dotGenerator.generateDot(key, {
    localActor,
    context,
    timeMs: latestTimeOf(versions),
    mode: 'siblings'
  })
  const own = [...context].filter(([actor]) => isOfIncarnation(actor, dotGenerator.incarnation))
  const last = Math.max(0, ...own.map(([, counter]) => counter))
  return { ...generated, last: epochOf(generated.localActor) > last ? null : last }
}

/** Whether the row has all that the read has found, and beyond that only new writes that have arrived since. */
function isConfirmed(
  versions: Versions,
  nowMs: number,
  { confirmation, isProven }: PatchRules
): boolean {
  if (confirmation === null) return false
  const { held, found, finalMs } = confirmation
  const inRow = contextOf(versions)
  const inRead = contextOf(found)
  const isSound = ({ dot }: Version) => covers(inRead, dot) || !(hasDot(held, dot) || isProven(dot))
  return (
    found.filter(isState).every(({ dot }) => covers(inRow, dot)) &&
    versions.filter(isState).every(isSound) &&
    expiredStates(versions, nowMs).length <= expiredStates(versions, finalMs).length
  )
}

/**
 * Finds the delta of this node's open writer. A proven delta is left as it is, because it may be a resurrected one.
 * Undefined means that the patch starts a new delta.
 */
function deltaToContinue(
  row: JoinedRow,
  writer: string | undefined,
  isProven: IsProven
): StoredState | undefined {
  const [own, ...others] = row.stored.filter(({ state }) => state.writers.has(writer ?? ''))
  if (own?.state.kind !== 'delta' || others.length > 0 || isProven(own.version.dot)) return
  const isCurrent = own.version.tombstone || row.live.includes(own.version)
  return isCurrent && isSameDocument(own.state, row.state) ? own : undefined
}
