import { AnnealError } from '../../core/errors.ts'
import { sumOf } from '../../core/lists.ts'
import { expiryOf, type Lifetime } from '../versions/lifetime.ts'
import { nextTimestamp } from '../versions/timestamp.ts'
import { latestTimeOf, type Payload } from '../versions/version.ts'
import { deltaOf } from './delta.ts'
import { copyField, type Document, emptyDocument, type Field } from './document.ts'
import { decodeDocument, encodeDocument, stateContentType } from './document-codec.ts'
import { type Author, DocumentEdit } from './document-edit.ts'
import { typeOfField } from './document-json.ts'
import type { JoinedRow, StoredState } from './document-versions.ts'
import { deletesKey, type Patch, type PatchGroup } from './patch.ts'
import { observationOf } from './sight.ts'
import { type StateLimits, StateSize } from './state-size.ts'
import type { Writer } from './writers.ts'

interface DraftTerms extends Author, StateLimits {
  readonly nowMs: number
  /** The new version is a full state. Otherwise it is a delta. */
  readonly isFull: boolean
  /** The delta that the new one replaces. */
  readonly earlier: StoredState | undefined
}

/** The creation and the expiry of a document. Of two concurrent expiries, the one with the higher rank wins. */
interface Expiry extends Pick<Lifetime, 'createdMs' | 'expiryRank'> {
  readonly expiresAtMs: number
}

/** The rank of an expiry that a delta has only inherited. The delta's row may be outdated, so any other expiry wins. */
const guessedRank = 0
/** The lowest rank of an expiry that is not a guess. */
const certainRankMin = 1

/** The next version of a document, while patches are applied to the join of its row. */
export class Draft {
  readonly #row: JoinedRow
  readonly #terms: DraftTerms
  readonly #size: StateSize
  /** The fields before the patches. Null for a full state. */
  readonly #before: Field | null
  /** The writers whose changes a delta holds. */
  readonly #writers: Set<Writer>
  #timeMs: number
  /** Null while the document does not exist. */
  #expiry: Expiry | null
  #hasDeletedKey = false
  /** A patch of this version, or of the delta that it replaces, has brought the expiry forward. */
  #hasShortened: boolean

  constructor(row: JoinedRow, terms: DraftTerms) {
    this.#row = row
    this.#terms = terms
    const bytes = sumOf(row.stored, ({ version }) => version.size)
    this.#size = new StateSize(row.state, bytes, terms)
    this.#before = terms.isFull ? null : copyField(row.state.root)
    this.#writers = new Set(terms.earlier?.state.writers.keys())
    this.#timeMs = row.timeMs
    this.#expiry = inheritedExpiry(row, terms)
    this.#hasShortened = Boolean(terms.earlier?.state.shortened)
  }

  /** Applies each patch whole or not at all. Returns the error of the first if all are refused, and otherwise null. */
  applyAll({ patches, refusals }: PatchGroup): AnnealError | null {
    for (const patch of patches) {
      try {
        this.#apply(patch)
      } catch (thrown) {
        refusals.set(patch, AnnealError.from(thrown))
      }
    }
    if (refusals.size !== patches.length) return null
    return refusals.values().next().value ?? null
  }

  #apply(patch: Patch): void {
    const { state } = this.#row
    const { nowMs, counter } = this.#terms
    const { imported, observed } = patch
    const { writer } = imported ?? this.#terms
    // The state already holds another attempt of the same import.
    if (imported && state.writers.has(writer)) return
    const timeMs = nextTimestamp(nowMs, this.#timeMs)
    const edit = new DocumentEdit(
      state,
      { writer, counter },
      timeMs,
      observed === null ? null : decodeDocument(observed)
    )
    try {
      for (const operation of patch.operations) edit.apply(operation)
      if (imported) edit.copy(decodeDocument(imported.state).root)
      this.#size.admit(patch)
    } catch (thrown) {
      edit.rollBack()
      throw thrown
    }
    this.#writers.add(writer)
    this.#timeMs = timeMs
    // A field that the client has not seen survives the delete, and keeps the document alive.
    if (deletesKey(patch) && !imported && !hasVisibleField(state)) {
      this.#expiry = null
      this.#hasDeletedKey = true
    } else {
      this.#updateExpiry(patch)
    }
  }

  #updateExpiry({ ttlMs, defaultTtlMs, imported }: Patch): void {
    const { nowMs, isFull } = this.#terms
    const expiresAtMs =
      imported?.expiresAtMs ?? (ttlMs === null ? null : expiryTimeAfter(ttlMs, nowMs))
    const known = this.#expiry
    if (expiresAtMs !== null) {
      this.#expiry = { createdMs: known?.createdMs ?? nowMs, expiresAtMs, expiryRank: this.#timeMs }
      this.#hasShortened ||= known !== null && expiryOf(this.#expiry) < expiryOf(known)
    } else if (known === null) {
      // The bucket's TTL wins over those of a deleted document, and loses to one that a concurrent patch names.
      const deletes = this.#row.stored.map(({ version }) => version).filter((one) => one.tombstone)
      const expiryRank = isFull ? Math.max(certainRankMin, latestTimeOf(deletes)) : guessedRank
      this.#expiry = {
        createdMs: nowMs,
        expiresAtMs: expiryTimeAfter(defaultTtlMs, nowMs),
        expiryRank
      }
    }
  }

  /** Returns the content of the new version. A deleted document is a tombstone that keeps the state, which says what the delete has seen. */
  payload(): Payload {
    const { nowMs, earlier, isFull } = this.#terms
    const { state, live } = this.#row
    const value = encodeDocument(
      this.#before === null ? { ...state, kind: 'full' } : this.#delta(this.#before)
    )
    const tombstone = this.#expiry === null
    const { createdMs = nowMs, expiryRank = guessedRank, expiresAtMs = 0 } = this.#expiry ?? {}
    // A delta does not supersede the other states of the row, so it lists those that its delete has ended.
    const ended =
      this.#hasDeletedKey && !isFull ? live.filter((one) => one !== earlier?.version) : []
    const deleted = [...(earlier?.version.lifetime.deleted ?? []), ...ended.map(({ dot }) => dot)]
    return {
      tombstone,
      contentType: tombstone ? '' : stateContentType,
      meta: [],
      timeMs: this.#timeMs,
      expiresAtMs,
      lifetime: { createdMs, patchedMs: nowMs, expiryRank, deleted },
      size: value.length,
      value
    }
  }

  #delta(before: Field): Document {
    const { state } = this.#row
    const own = this.#writers
    return {
      ...emptyDocument(),
      kind: 'delta',
      root: deltaOf(
        ({ writer }) => own.has(writer),
        before,
        state.root,
        this.#terms.earlier?.state.root
      ),
      writers: new Map([...state.writers].filter(([writer]) => own.has(writer))),
      founders: state.founders,
      shortened: this.#hasShortened ? observationOf(state, Infinity) : null
    }
  }
}

function hasVisibleField({ root }: Document): boolean {
  return root.children.values().some((field) => typeOfField(field) !== null)
}

/** Returns the time of expiry for a time to live. A time to live of 0 never ends, and versions store that as the time 0. */
function expiryTimeAfter(ttlMs: number, nowMs: number): number {
  return ttlMs === 0 ? 0 : nowMs + ttlMs
}

/**
 * Returns the expiry that the new version takes over from the document, or null if the document does not exist. A delta
 * takes over the rank too only if the delta that it replaces has named a TTL.
 */
function inheritedExpiry(
  { live, expiring }: JoinedRow,
  { isFull, earlier, nowMs }: DraftTerms
): Expiry | null {
  if (expiring === null) return null
  const replaced = live.filter((version) => isFull || version === earlier?.version)
  const createdMs = Math.min(nowMs, ...replaced.map(({ lifetime }) => lifetime.createdMs))
  const isCertain = isFull || replaced.some(({ lifetime }) => lifetime.expiryRank > guessedRank)
  const expiryRank = isCertain
    ? Math.max(certainRankMin, expiring.lifetime.expiryRank)
    : guessedRank
  return { createdMs, expiresAtMs: expiring.expiresAtMs, expiryRank }
}
