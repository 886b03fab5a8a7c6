import { assert } from '../../core/assert.ts'
import { ByteReader, ByteWriter, equalBytes } from '../../core/bytes.ts'
import { AnnealError, DecodeError } from '../../core/errors.ts'
import { digestBytes, type Hasher } from '../../core/hash.ts'
import { contextCharactersMax, contextEntriesMax } from '../../core/limits.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { CausalContext } from '../../storage/versions/causal-context.ts'
import { decodeVector, encodeVector } from '../../storage/versions/version-vector.ts'
import { versionOfRelease02 } from '../peers/protocol-versions.ts'

/** The versions of a key that a client has seen. */
export interface ClientContext extends CausalContext {
  /** Their latest timestamp. The client's next write gets a later one. */
  readonly timeMs: number
}

const wholeFormat = 1
const headsFormat = 2
/** Large enough for the tokens of release 0.1. */
export const tokenCharactersMax = 32 * 1024

// Format, time, number of entries and digest; then an actor and its counter for each entry.
const tokenBytesMax = 1 + 8 + 1 + digestBytes + contextEntriesMax * 21
assert(Math.ceil((tokenBytesMax * 4) / 3) <= contextCharactersMax, 'a token has room for a context')

/** Whether this peer protocol version understands contexts shortened to their heads. */
export function knowsHeads(version: number): boolean {
  return version >= versionOfRelease02
}

/**
 * Encodes a Causal-Context token: base64url of format | time | vector | MAC. The MAC also covers bucket and key,
 * because a forged or misplaced context would delete writes that no client has seen.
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

// Shared between calls, which is safe because each call returns a copy.
const written = new ByteWriter(1024)

/** Errors: `bad_context` for a token that is malformed, altered, or belongs to another key. */
export function decodeContext(hasher: Hasher, key: ObjectKey, token: string): ClientContext {
  if (token.length > tokenCharactersMax) throw refuse('it is too long')
  const bytes = Buffer.from(token, 'base64url')
  if (bytes.length <= digestBytes || bytes.toString('base64url') !== token) {
    throw refuse('it is not a base64url token')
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
    if (thrown instanceof DecodeError) throw refuse(`its format is unknown (${thrown.message})`)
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
