/** The operations on a document: their JSON, their limits, and their form between nodes. */

import { ByteReader, ByteWriter, noBytes } from '../../core/bytes.ts'
import { AnnealError, badBody, checkInput } from '../../core/errors.ts'
import { documentDepthMax, patchOperationsMax } from '../../core/limits.ts'
import { decodeActor } from '../versions/version-vector.ts'
import { canonicalJson } from './document-json.ts'
import type { Writer } from './writers.ts'

const operationNames = ['increment', 'add', 'remove', 'set', 'delete'] as const

export interface PatchOperation {
  readonly op: (typeof operationNames)[number]
  /** The names from the root to the field. Only the delete of the whole key has none. */
  readonly path: readonly string[]
  /** The canonical JSON of `by` or `value`. Empty for a delete. */
  readonly argument: string
}

/** Operations that are applied all or none. */
export interface Patch {
  readonly operations: readonly PatchOperation[]
  /** The new time to live, or 0 for never. Null keeps the expiry. */
  readonly ttlMs: number | null
  /** The time to live of a document that the patch creates without naming one. */
  readonly defaultTtlMs: number
  /** The encoded state that the client has read, which limits what the patch removes. If it is null, the patch removes whatever the coordinator holds. */
  readonly observed: Uint8Array | null
  /** A document whose fields the patch adds after its operations. */
  readonly imported?: ImportedDocument | undefined
}

export interface ImportedDocument {
  readonly writer: Writer
  readonly state: Uint8Array
  /** The time of expiry, or 0 for never. */
  readonly expiresAtMs: number
}

/** The patches that share one version. */
export interface PatchGroup {
  readonly patches: readonly Patch[]
  /** Receives the errors of the patches that were refused. The others are applied without them. */
  readonly refusals: Map<Patch, AnnealError>
}

export const deleteKey: PatchOperation = { op: 'delete', path: [], argument: '' }

export function deletesKey({ operations }: Patch): boolean {
  return operations.some(({ path }) => path.length === 0)
}

export function isRemoval({ op }: PatchOperation): boolean {
  return op === 'remove' || op === 'delete'
}

/** Each level of a path may create a field, which takes about this much beside its name. */
const fieldBytes = 16

/** Estimates the bytes that a patch adds to a state. Its encoded form is smaller. */
export function bytesOfPatch({ operations, imported }: Patch): number {
  return operations.reduce(
    (sum, { path, argument }) =>
      sum + path.join().length + path.length * fieldBytes + argument.length,
    imported?.state.length ?? 0
  )
}

/** Reads the `ops` of a request. Errors: `bad_body`. */
export function parseOperations(ops: unknown): PatchOperation[] {
  if (!Array.isArray(ops) || ops.length === 0 || ops.length > patchOperationsMax) {
    throw badBody(
      `ops must be a list of 1 to ${patchOperationsMax} operations, such as {"op":"increment","path":"/visits","by":1}`
    )
  }
  return ops.map((one, index) => {
    try {
      return parseOperation(one)
    } catch (thrown) {
      if (!(thrown instanceof AnnealError)) throw thrown
      throw badBody(`ops[${index}]: ${thrown.message}`, { operation: index })
    }
  })
}

function parseOperation(given: unknown): PatchOperation {
  const fields = new Map(typeof given === 'object' && given !== null ? Object.entries(given) : [])
  const op = operationNames.find((name) => name === fields.get('op'))
  if (op === undefined) throw badBody(`op must be one of ${operationNames.join(', ')}`)
  const path = parsePointer(fields.get('path'))
  const known = ['op', 'path']
  if (op === 'increment') known.push('by')
  else if (op !== 'delete') known.push('value')
  if (fields.keys().some((name) => !known.includes(name))) {
    throw badBody(`${op} takes only ${known.join(', ')}`)
  }
  if (op === 'delete') return { op, path, argument: '' }
  if (op !== 'increment') {
    if (!fields.has('value')) throw badBody(`${op} needs a value`)
    return { op, path, argument: canonicalJson(fields.get('value')) }
  }
  const by = fields.has('by') ? fields.get('by') : 1
  if (Number.isSafeInteger(by)) return { op, path, argument: String(by) }
  throw badBody(`by must be an integer within ±${Number.MAX_SAFE_INTEGER}`)
}

/** Parses a JSON Pointer (RFC 6901). */
function parsePointer(pointer: unknown): string[] {
  const isText = typeof pointer === 'string' && pointer.isWellFormed()
  if (!isText || !pointer.startsWith('/') || /~(?![01])/.test(pointer)) {
    throw badBody(
      'path must be the JSON Pointer of a field, such as /cart/milk, with ~1 for / and ~0 for ~ in a name'
    )
  }
  const names = pointer.slice(1).split('/', documentDepthMax + 1)
  if (names.length > documentDepthMax)
    throw badBody(`path has more than ${documentDepthMax} levels`)
  return names.map((name) => name.replaceAll('~1', '/').replaceAll('~0', '~'))
}

export function formatPointer(path: readonly string[]): string {
  return path.map((name) => `/${name.replaceAll('~', '~0').replaceAll('/', '~1')}`).join('')
}

/** Encodes a patch for its coordinator. The TTL is stored plus one, so that 0 can stand for null. */
export function encodePatch({
  operations,
  ttlMs,
  defaultTtlMs,
  observed,
  imported
}: Patch): Buffer {
  const out = new ByteWriter()
  out.varint(ttlMs === null ? 0 : ttlMs + 1).varint(defaultTtlMs)
  out.lengthPrefixed(observed ?? noBytes).varint(operations.length)
  for (const { op, path, argument } of operations) {
    out.uint8(operationNames.indexOf(op)).string(argument).varint(path.length)
    for (const name of path) out.string(name)
  }
  if (imported)
    out.latin1(imported.writer).lengthPrefixed(imported.state).varint(imported.expiresAtMs)
  return out.finish()
}

/** Decodes a patch from a peer. Errors: DecodeError. */
export function decodePatch(bytes: Uint8Array): Patch {
  const reader = new ByteReader(bytes)
  const ttlPlusOne = reader.varint()
  const defaultTtlMs = reader.varint()
  const observed = reader.lengthPrefixed()
  const operations = reader.list((): PatchOperation => {
    const op = operationNames[reader.uint8()]
    checkInput(op !== undefined, 'an invalid operation')
    const argument = reader.string()
    return { op, argument, path: reader.list(() => reader.string(), documentDepthMax) }
  }, patchOperationsMax)
  const imported =
    reader.remaining === 0
      ? undefined
      : {
          writer: decodeActor(reader),
          state: reader.lengthPrefixed(),
          expiresAtMs: reader.varint()
        }
  reader.finish()
  return {
    imported,
    operations,
    ttlMs: ttlPlusOne === 0 ? null : ttlPlusOne - 1,
    defaultTtlMs,
    observed: observed.length === 0 ? null : observed
  }
}
