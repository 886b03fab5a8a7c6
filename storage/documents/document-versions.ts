/** Reads the versions of a row as one document, and copies a document for an import or a restore. */
import { assert } from '../../core/assert.ts'
import { asBuffer } from '../../core/bytes.ts'
import { AnnealError, DecodeError } from '../../core/errors.ts'
import { hash64 } from '../../core/hash.ts'
import { documentBytesMax, documentFieldsMax, observedBytesMax } from '../../core/limits.ts'
import {
  hashObject,
  isLive,
  keepsState,
  latestTimeOf,
  type Version,
  type Versions
} from '../versions/version.ts'
import { makeActor } from '../versions/version-vector.ts'
import {
  type Document,
  emptyField,
  type Field,
  facts,
  isVacant,
  join,
  noTally,
  type Tag,
  valueOfCounter
} from './document.ts'
import { decodeDocument, encodeDocument, stateContentType } from './document-codec.ts'
import { DocumentEdit } from './document-edit.ts'
import { canonicalJson, elementsOf, objectJson, registerOf, typeOfField } from './document-json.ts'
import { deleteKey } from './patch.ts'
import { fieldsBelow } from './state-size.ts'

export interface StoredState {
  readonly version: Version
  readonly state: Document
}

/** Decodes the live versions and the tombstones of deletes. The values must be loaded. */
export function statesOf(versions: Versions, nowMs: number): StoredState[] {
  return versions
    .filter((version) => isLive(version, nowMs) || keepsState(version))
    .map((version) => {
      assert(version.value !== null, 'the state of a document is loaded')
      return { version, state: decodeDocument(version.value) }
    })
}

/** Returns the expiry that the latest patch with a TTL has given the document: 0 for never, null if it is not live. */
export function expiryOf(states: readonly StoredState[]): number | null {
  // Otherwise the earliest expiry is that of the first patch, which the later ones would have kept.
  const rank = ({ version }: StoredState) => version.expiresAtMs || Number.MAX_SAFE_INTEGER
  const [winner] = states
    .filter(({ version }) => !version.tombstone)
    .sort((a, b) => b.state.expirySetMs - a.state.expirySetMs || rank(a) - rank(b))
  return winner?.version.expiresAtMs ?? null
}

export interface ShownDocument {
  /** One version with the plain JSON as its value. Null if the document is deleted or has expired. */
  readonly version: Version | null
  readonly state: Document
}

/** Joins the versions of a row. Every response that shows a document is made from this result. */
export function showDocument(versions: Versions, nowMs: number): ShownDocument {
  const states = statesOf(versions, nowMs)
  const expiresAtMs = expiryOf(states)
  const state = join(states.map((one) => one.state))
  const joined = states.map(({ version }) => version)
  const [first] = joined
  if (first === undefined || expiresAtMs === null) return { version: null, state }
  const value = Buffer.from(objectJson(state.root))
  const version: Version = {
    dot: first.dot,
    causalContext: first.causalContext,
    tombstone: false,
    contentType: 'application/json',
    meta: [],
    timeMs: latestTimeOf(joined),
    expiresAtMs,
    size: value.length,
    value,
    contentHash: hashObject(joined)
  }
  return { version, state }
}

/**
 * Encodes what a reader of the state has seen, for its causal context: the writers, and the shares of the counters. If
 * that is too long, the remembered writers, the shares and then the oldest writers are left out, and a delete with the
 * context removes less.
 */
export function observationOf(state: Document): Buffer {
  const whole = { ...state, root: countersOf(state.root) }
  const forgottenMs = Math.max(state.forgottenMs, ...state.remembered.values())
  const shorter = { ...whole, remembered: new Map(), forgottenMs }
  for (const candidate of [whole, shorter]) {
    const bytes = encodeDocument(candidate)
    if (bytes.length <= observedBytesMax) return bytes
  }
  const latest = [...state.writers].sort(([, a], [, b]) => b.timeMs - a.timeMs)
  const writers = new Map(latest.slice(0, observedWritersMax))
  return encodeDocument({ ...shorter, writers, root: emptyField() })
}

const observedWritersMax = 32

function countersOf(field: Field): Field {
  const kept = emptyField()
  kept.counter = field.facts.has(facts.counter) ? field.counter : null
  for (const [name, child] of field.children) {
    const counters = countersOf(child)
    if (!isVacant(counters)) kept.children.set(name, counters)
  }
  return kept
}

/** Concurrent patches can take a document beyond the limits of one patch, and its export must still be accepted. */
const importMax = { bytes: 4 * documentBytesMax, fields: 2 * documentFieldsMax, counter: 2n ** 64n }

/**
 * Returns a state with the fields of the `given` state, which replaces the `held` ones. Its writer is a hash of both,
 * so two attempts of one import make the same patch, and their counters do not add up.
 *
 * Errors: `bad_body` unless exactly one state is given; `value_too_large`.
 */
export function copyDocument(
  given: readonly Uint8Array[],
  held: Versions,
  nowMs: number,
  timeMs: number
): Buffer {
  const id = hash64(...given, ...held.map(({ contentHash }) => contentHash))
  const writer = makeActor(asBuffer(id).toString('latin1'), 0)
  const state = join(statesOf(held, nowMs).map((one) => one.state))
  const edit = new DocumentEdit(state, { writer, counter: 0, isDetached: true }, timeMs, null)
  edit.apply(deleteKey)
  try {
    copyFields(decodeImport(given).root, state.root, { writer, timeMs })
  } catch (thrown) {
    if (!(thrown instanceof DecodeError || thrown instanceof SyntaxError)) throw thrown
    throw new AnnealError(
      'bad_body',
      `the value is not the state of a document (${thrown.message}): export the document again`
    )
  }
  state.expirySetMs = timeMs
  const copy = encodeDocument(state)
  if (copy.length <= importMax.bytes && fieldsBelow(state.root) <= importMax.fields) return copy
  const message =
    'the imported document is too large, together with the counters that it replaces: nothing was written; import it under another key'
  throw new AnnealError('value_too_large', message, { maxValueBytes: importMax.bytes })
}

/** An export has one state. The join of several forged states could take quadratic time. */
function decodeImport([state, ...others]: readonly Uint8Array[]): Document {
  if (state === undefined || others.length > 0) throw new DecodeError('it has siblings')
  if (state.length > importMax.bytes) throw new DecodeError('it is too long')
  return decodeDocument(state, importMax.fields)
}

function copyFields(from: Field, to: Field, tag: Tag): void {
  const checked = (json: string) => canonicalJson(JSON.parse(json))
  for (const [name, source] of from.children) {
    const type = typeOfField(source)
    if (type === null) continue
    const copy = to.children.get(name) ?? emptyField()
    to.children.set(name, copy)
    copy.facts.set(facts[type] + (type === 'register' ? checked(registerOf(source)) : ''), [tag])
    if (type === 'object') copyFields(source, copy, tag)
    else if (type === 'set') {
      for (const json of elementsOf(source)) copy.facts.set(facts.element + checked(json), [tag])
    } else if (type === 'counter') {
      const added = { count: 1, sum: valueOfCounter(source.counter) }
      if (added.sum > importMax.counter || added.sum < -importMax.counter)
        throw new DecodeError('a counter is out of range')
      const share = { timeMs: tag.timeMs, added, removed: noTally }
      const shares = new Map(copy.counter?.shares).set(tag.writer, share)
      copy.counter = { shares, base: 0n, clearedMs: copy.counter?.clearedMs ?? 0 }
    }
  }
}

/** Joins the `values` of a row in a backup, and the deletes beside them, into one version that an import accepts. */
export function joinForRestore(values: Versions, row: Versions): Versions {
  const [first] = values
  if (first?.contentType !== stateContentType || row.length === 1) return values
  const states = statesOf([...values, ...row.filter(keepsState)], 0)
  const value = encodeDocument(join(states.map(({ state }) => state)))
  return [{ ...first, value, size: value.length, expiresAtMs: expiryOf(states) ?? 0 }]
}
