import { assert } from '../../core/assert.ts'
import { ByteReader, ByteWriter, equalBytes } from '../../core/bytes.ts'
import { AnnealError, DecodeError } from '../../core/errors.ts'
import { digestBytes, type Hasher } from '../../core/hash.ts'
import { contextCharactersMax, contextEntriesMax } from '../../core/limits.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { CausalContext } from '../../storage/versions/causal-context.ts'
import { decodeVector, encodeVector } from '../../storage/versions/version-vector.ts'
import { versionOfRelease02 } from '../peers/protocol-versions.ts'

/** What a client has seen of a key, and when. */
export interface ClientContext extends CausalContext {
  /** The latest time among it, so that what is written next is later. */
  readonly timeMs: number
}

const wholeFormat = 1
const headsFormat = 2
/** What release 0.1 hands out is taken as well. */
export const tokenCharactersMax = 32 * 1024

// Format, time, number of entries and digest; then an actor and its counter for each entry.
const tokenBytesMax = 1 + 8 + 1 + digestBytes + contextEntriesMax * 21
assert(Math.ceil((tokenBytesMax * 4) / 3) <= contextCharactersMax, 'a token has room for a context')

/** Whether a node understands contexts of heads, by the version of the peer protocol that it speaks. */
export function knowsHeads(version: number): boolean {
  return version >= versionOfRelease02
}

/**
 * Contexts as clients carry them: base64url of format | time | vector | 16 bytes keyed digest over bucket, key and
 * these. A context that a client could make up, or take from another key, would delete writes that nobody has seen.
 */
export function encodeContext(
  hasher: Hasher,
  key: ObjectKey,
  { context, headsOnly, timeMs }: ClientContext
): string {
  const writer = written.clear()
  writer.uint8(headsOnly ? headsFormat : wholeFormat).varint(timeMs)
  encodeVector(writer, context)
  const mac = authenticate(hasher, key, writer.finish())
  return writer.bytes(mac).toText('base64url')
}

// Never seen by anyone else: it is filled and turned into text within one call.
const written = new ByteWriter(1024)

/** Errors: `bad_context` for a token that was altered, belongs to another key, or is none. */
export function decodeContext(hasher: Hasher, key: ObjectKey, token: string): ClientContext {
  if (token.length > tokenCharactersMax)
    throw refuse('it is longer than any that this cluster gives out')
  const bytes = Buffer.from(token, 'base64url')
  if (bytes.length <= digestBytes || bytes.toString('base64url') !== token) {
    throw refuse('it is not base64url of a context')
  }
  const content = bytes.subarray(0, -digestBytes)
  if (!equalBytes(authenticate(hasher, key, content), bytes.subarray(-digestBytes))) {
    throw refuse('it was altered, belongs to another key, or comes from another cluster')
  }
  try {
    const reader = new ByteReader(content)
    const format = reader.uint8()
    if (format !== wholeFormat && format !== headsFormat) throw new DecodeError(`format ${format}`)
    const timeMs = reader.varint()
    const context = decodeVector(reader)
    reader.finish()
    return { context, headsOnly: format === headsFormat, timeMs }
  } catch (thrown) {
    if (thrown instanceof DecodeError)
      throw refuse(`it is of a form that is not known here (${thrown.message})`)
    throw thrown
  }
}

/** The lengths of bucket and key. */
const head = Buffer.alloc(8)

function authenticate(hasher: Hasher, key: ObjectKey, content: Uint8Array): Uint8Array {
  head.writeUInt32BE(key.bucket.length, 0)
  head.writeUInt32BE(key.key.length, 4)
  return hasher(head, key.bucket, key.key, content)
}

function refuse(why: string): AnnealError {
  return new AnnealError(
    'bad_context',
    `the Causal-Context cannot be used: ${why}. Read the key again and use the Causal-Context of that answer`
  )
}
