/** Turns patches into a version of a document's row. */
import { AnnealError } from '../../core/errors.ts'
import type { ObjectKey } from '../rows/keys.ts'
import type { AppliedWrite, Held, WriteRules } from '../versions/apply-write.ts'
import type { DotGenerator, Generated } from '../versions/dot-generator.ts'
import { merge } from '../versions/merge.ts'
import { nextTimestamp } from '../versions/timestamp.ts'
import {
  contextOf,
  hashContent,
  isLive,
  latestTimeOf,
  type Payload,
  type Versions
} from '../versions/version.ts'
import {
  condensed,
  type Dot,
  emptyVector,
  epochOf,
  incarnationOf,
  isOfIncarnation,
  makeActor,
  type VersionVector,
  without
} from '../versions/version-vector.ts'
import { type Document, type Field, join, latestMsOf, type Writer } from './document.ts'
import { decodeDocument, encodeDocument, stateContentType } from './document-codec.ts'
import { type Author, DocumentEdit } from './document-edit.ts'
import { typeOfField } from './document-json.ts'
import { expiryOf, type StoredState, statesOf } from './document-versions.ts'
import { deletesKey, type Patch, type PatchGroup } from './patch.ts'
import { retire } from './retirement.ts'
import { StateSize } from './state-size.ts'

export interface PatchRules {
  /** Whether the write has reached all replicas. Null on a fallback, which joins only the states of its own patches. */
  readonly isProven: ((dot: Dot) => boolean) | null
  /** Whether the coordinator reaches all replicas and has no doubt about its rows. Otherwise a new writer is detached. */
  readonly isConnected: boolean
  readonly stateBytesMax: number
}

/** A coordinator continues as a new writer once it has this many deleted shares, so that they can be retired. */
const deletedSharesMax = 16

/**
 * Joins the row's states, applies the patches, and merges a version with the result into the row. The row must be
 * loaded with its values.
 *
 * Errors: the error of the first patch if all are refused; `too_many_siblings` on a fallback.
 */
export function applyPatches(
  key: ObjectKey,
  { versions, localActor }: Held,
  group: PatchGroup,
  dotGenerator: DotGenerator,
  rules: WriteRules,
  { isProven, isConnected, stateBytesMax }: PatchRules
): AppliedWrite {
  const known = contextOf(versions)
  if (dotGenerator.isAheadOfMe(known)) dotGenerator.renew()
  const { folded, unseen } = select(versions, rules, isProven ? null : dotGenerator.incarnation)
  const state = join(folded.map((one) => one.state))
  const rowTimeMs = latestTimeOf(versions)
  const row = { localActor, context: known, timeMs: rowTimeMs, mode: rules.mode }
  const generated = dotGenerator.generateDot(key, row, unseen)
  const { dot } = generated
  const writer = chooseWriter(state, known, generated)
  // Before its first round, a state may be a new start beside a lost row or a tombstone that is not collected everywhere.
  const isDetached = state.writers.get(writer)?.isDetached ?? (!isConnected || state.round === 0)
  const author = { writer, counter: dot.counter, isDetached }
  const draft = new Draft(state, folded, Math.max(rowTimeMs, latestMsOf(state)), stateBytesMax)
  for (const patch of group.patches) {
    try {
      draft.apply(patch, author, rules.nowMs)
    } catch (thrown) {
      group.refusals.set(patch, AnnealError.from(thrown))
    }
  }
  if (group.refusals.size === group.patches.length) throw group.refusals.values().next().value
  const past = without(
    condensed(known),
    unseen.map((version) => version.dot)
  )
  const causalContext = isProven ? retire(state, dot, past, versions, isProven) : past
  const payload = draft.payload()
  const version = { ...payload, dot, causalContext, contentHash: hashContent(dot, payload) }
  const merged = merge(versions, [version], rules.mode)
  if (merged.length > rules.siblingsMax && merged.length > versions.length) {
    const message = `no replica of the document is reachable, and this node holds ${versions.length} states of it that it may not join: retry when a replica is back`
    throw new AnnealError('too_many_siblings', message, { siblingsMax: rules.siblingsMax })
  }
  dotGenerator.noteOnRow(key, version, rules.mode)
  return {
    versions: merged,
    localActor: generated.localActor,
    version,
    // The node that answers the client derives the context from the object.
    context: emptyVector,
    headsOnly: false,
    contextTimeMs: version.timeMs
  }
}

/**
 * Selects the states to join, and the versions that stay as siblings. A fallback names its `incarnation`. Its hints may
 * hold a deleted state, which must not get a new dot: the quarantine recognises a state by its dot.
 */
function select(versions: Versions, { nowMs, expiryMs }: WriteRules, incarnation: string | null) {
  const isOwn = ({ state }: StoredState) =>
    incarnation === null ||
    (state.round === 0 && state.writers.keys().every((one) => isOfIncarnation(one, incarnation)))
  const folded = statesOf(versions, nowMs).filter(isOwn)
  const unseen = versions.filter(
    (version) =>
      !folded.some((one) => one.version === version) &&
      (incarnation !== null || isLive(version, expiryMs()))
  )
  return { folded, unseen }
}

/** Continues this node's last writer if the state certainly has its last patch. Otherwise starts a new writer. */
function chooseWriter(
  state: Document,
  known: VersionVector,
  { dot, localActor }: Generated
): Writer {
  const incarnation = incarnationOf(dot.actor)
  let last = 0
  for (const [actor, counter] of known) {
    if (isOfIncarnation(actor, incarnation)) last = Math.max(last, counter)
  }
  const own = [...state.writers].filter(([writer]) => isOfIncarnation(writer, incarnation))
  const [writer] = own.find(([, { counter }]) => counter === last) ?? []
  const fresh = makeActor(incarnation, dot.counter)
  if (writer === undefined || epochOf(localActor) > last) return fresh
  return own.length === 1 && deletedShares(state.root, writer) >= deletedSharesMax ? fresh : writer
}

function deletedShares({ counter, children }: Field, writer: Writer): number {
  const share = counter?.shares.get(writer)
  let count = share !== undefined && share.removed.count === share.added.count ? 1 : 0
  for (const child of children.values()) count += deletedShares(child, writer)
  return count
}

/** The next version of a document, while patches are applied to it. */
class Draft {
  readonly #state: Document
  readonly #size: StateSize
  #timeMs: number
  /** Null while the document does not exist. 0 means never. */
  #expiresAtMs: number | null

  constructor(state: Document, folded: readonly StoredState[], timeMs: number, bytesMax: number) {
    this.#state = state
    this.#timeMs = timeMs
    this.#expiresAtMs = expiryOf(folded)
    const bytes = folded.reduce((sum, { version }) => sum + version.size, 0)
    this.#size = new StateSize(state, bytes, bytesMax)
  }

  /** Applies all operations or none. Errors: `wrong_type`, `bad_body`, `value_too_large`, `overloaded`. */
  apply(patch: Patch, author: Author, nowMs: number): void {
    const state = this.#state
    const timeMs = nextTimestamp(nowMs, this.#timeMs)
    const observed = patch.observed && decodeDocument(patch.observed)
    const edit = new DocumentEdit(state, author, timeMs, observed)
    try {
      for (const operation of patch.operations) edit.apply(operation)
      this.#size.admit(patch)
    } catch (thrown) {
      edit.rollBack()
      throw thrown
    }
    this.#timeMs = timeMs
    const ttlMs = patch.ttlMs ?? (this.#expiresAtMs === null ? patch.defaultTtlMs : null)
    if (ttlMs !== null) this.#expiresAtMs = ttlMs === 0 ? 0 : nowMs + ttlMs
    if (patch.ttlMs !== null) state.expirySetMs = timeMs
    if (deletesKey(patch) && !state.root.children.values().some(typeOfField))
      this.#expiresAtMs = null
  }

  /** A deleted document is a tombstone that keeps the state, which says what the delete has seen. */
  payload(): Payload {
    const value = encodeDocument(this.#state)
    const tombstone = this.#expiresAtMs === null
    return {
      tombstone,
      contentType: tombstone ? '' : stateContentType,
      meta: [],
      timeMs: this.#timeMs,
      expiresAtMs: this.#expiresAtMs ?? 0,
      size: value.length,
      value
    }
  }
}
