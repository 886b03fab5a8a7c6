/** Reads the versions of a row as one document, and copies a document for an import or a restore. */

import { assert } from '../../core/assert.ts'
import { latin1Of } from '../../core/bytes.ts'
import { badBody, checkInput, DecodeError } from '../../core/errors.ts'
import { hash64 } from '../../core/hash.ts'
import { documentBytesMax, documentFieldsMax } from '../../core/limits.ts'
import {
  expiredStates,
  isState,
  liveStates,
  sharedExpiries,
  type WithLifetime
} from '../versions/lifetime.ts'
import { hashObject, latestTimeOf, type Version, type Versions } from '../versions/version.ts'
import { epochOf, makeActor } from '../versions/version-vector.ts'
import { type Document, emptyDocument, join, withoutDeletedCounters } from './document.ts'
import { decodeDocument, encodeDocument, stateContentType } from './document-codec.ts'
import { DocumentEdit } from './document-edit.ts'
import { objectJson } from './document-json.ts'
import type { ImportedDocument } from './patch.ts'
import { Sight } from './sight.ts'
import { roundsToRetire, type Writer } from './writers.ts'

type StateVersion = WithLifetime<Version>

export interface StoredState {
  readonly version: StateVersion
  readonly state: Document
}

export interface JoinedRow {
  readonly stored: readonly StoredState[]
  /** Their join, without what has expired. */
  readonly state: Document
  readonly live: readonly StateVersion[]
  readonly expired: readonly StateVersion[]
  /** The version that gives the document its expiry. Null if the document is deleted or has expired. */
  readonly expiring: StateVersion | null
  readonly timeMs: number
}

export function stateBytesOf({ value }: StateVersion): Uint8Array {
  assert(value !== null, 'the state of a document is loaded')
  return value
}

/** Joins the states of a row. An expiry works like a delete of all that the expired states have seen. */
export function joinRow(versions: Versions, nowMs: number): JoinedRow {
  const stored = versions
    .filter(isState)
    .map((version) => ({ version, state: decodeDocument(stateBytesOf(version)) }))
  const state = { ...join(stored.map((one) => one.state)) }
  const expired = expiredStates(versions, nowMs)
  for (const { state: seen } of stored.filter(({ version }) => expired.includes(version))) {
    state.root = new Sight(state, seen.shortened ? decodeDocument(seen.shortened) : seen).restOf(
      state.root,
      []
    )
  }
  const live = liveStates(versions, nowMs)
  const expiring = expiringStateOf(versions, live)
  return { stored, state, live, expired, expiring, timeMs: latestTimeOf(versions) }
}

function expiringStateOf(versions: Versions, [live]: readonly StateVersion[]): StateVersion | null {
  return (live && sharedExpiries(versions).get(live)) ?? null
}

export interface ShownDocument {
  /** One version with the plain JSON as its value. Null if the document is deleted or has expired. */
  readonly version: Version | null
  readonly state: Document
}

/** Joins the versions of a row. Every response that shows a document is made from this result. */
export function showDocument(versions: Versions, nowMs: number): ShownDocument {
  const { state } = joinRow(versions, nowMs)
  const header = shownHeaderOf(versions, nowMs)
  if (header === null) return { version: null, state }
  const value = Buffer.from(objectJson(state.root))
  return { version: { ...header, size: value.length, value }, state }
}

/** Returns the version of `showDocument` without its value and its size. It needs only the headers of the states. */
export function shownHeaderOf(versions: Versions, nowMs: number): Version | null {
  const expiring = expiringStateOf(versions, liveStates(versions, nowMs))
  if (expiring === null) return null
  const { dot, causalContext, expiresAtMs } = expiring
  const expired = expiredStates(versions, nowMs)
  const joined = versions.filter((version) => isState(version) && !expired.includes(version))
  return {
    dot,
    causalContext,
    tombstone: false,
    contentType: 'application/json',
    meta: [],
    timeMs: latestTimeOf(joined),
    expiresAtMs,
    size: 0,
    value: null,
    contentHash: hashObject(joined)
  }
}

/** Returns the shown version with its state as the value, which an import accepts. */
export function asExported(version: Version, state: Document): Version {
  const value = encodeDocument(withoutDeletedCounters(state))
  return { ...version, value, size: value.length, contentType: stateContentType }
}

/** Joins the states of a row in a backup or in the quarantine into the version that an export would have had at `nowMs`. */
export function joinForRestore(row: Versions, nowMs: number): Versions {
  const { version, state } = showDocument(row, nowMs)
  return version === null ? [] : [asExported(version, state)]
}

/** Concurrent patches can take a document beyond the limits of one patch, and its export must still be accepted. */
const importMax = { bytes: 4 * documentBytesMax, fields: 2 * documentFieldsMax }

/**
 * Checks the `given` state, which replaces the `held` ones.
 *
 * Errors: `bad_body` unless exactly one valid state is given.
 */
export function importOf(
  given: readonly Uint8Array[],
  held: Versions,
  expiresAtMs: number
): ImportedDocument {
  const writer = importWriterOf(given, held)
  const state = emptyDocument()
  try {
    new DocumentEdit(state, { writer, counter: 0 }, 0, null).copy(decodeImport(given).root)
  } catch (thrown) {
    if (!(thrown instanceof DecodeError || thrown instanceof SyntaxError)) throw thrown
    const message = `the value is not the state of a document (${thrown.message}): export the document again`
    throw badBody(message)
  }
  return { writer, state: encodeDocument(state), expiresAtMs }
}

/**
 * Returns a writer that depends on the earlier imports in the document, but not on its patches. So an attempt that has not seen
 * an earlier one gets the same writer, and their counters do not add up. An attempt that has seen it gets a new one, and deletes it.
 * The round keeps a writer from being used again after it has retired.
 */
function importWriterOf(given: readonly Uint8Array[], held: Versions): Writer {
  const { writers, round } = join(
    held.filter(isState).map((one) => decodeDocument(stateBytesOf(one)))
  )
  const imports = [...writers.keys()].filter((writer) => epochOf(writer) === 0).sort()
  const past = JSON.stringify([Math.floor(round / (roundsToRetire + 1)), imports])
  return makeActor(latin1Of(hash64(...given, Buffer.from(past))), 0)
}

/** An export has one state. The join of several forged states could take quadratic time. */
function decodeImport([state, ...others]: readonly Uint8Array[]): Document {
  checkInput(state !== undefined && others.length === 0, 'it has siblings')
  checkInput(state.length <= importMax.bytes, 'it is too long')
  return decodeDocument(state, importMax.fields)
}
