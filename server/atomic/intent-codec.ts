/** The intent that an atomic write leaves on each of its keys. See docs/internals/atomic.md. */

import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { atomicKeysMax } from '../../core/limits.ts'
import type { Value } from '../paxos/command.ts'

/** The lock of one transaction on one key, and what the key gets if the transaction commits. */
export interface Intent {
  /** Random bytes, by which a repeated lock recognises the intent of its first attempt. */
  readonly attempt: Uint8Array
  /** The least key of the transaction, which decides it. */
  readonly anchor: Uint8Array
  /** The token of the lock on the anchor. Together with the anchor, it names the transaction. */
  readonly transaction: bigint
  /** No other lock of this key has this number, not even a late copy of the same command. */
  readonly token: bigint
  /** On the anchor: the other keys. */
  readonly others: readonly Uint8Array[]
  /** On the anchor: the tokens of the other keys once the transaction has committed, and null before. */
  readonly committed: readonly bigint[] | null
  /** The new value, null for a delete, and undefined for a key that is only checked. */
  readonly next: NextValue | null | undefined
}

interface NextValue extends Omit<Value, 'meta'> {
  /** With null, the key keeps its metadata. */
  readonly meta: Value['meta'] | null
}

const writeKinds = { none: 0, delete: 1, put: 2, putWithMeta: 3 }

export function encodeIntent(intent: Intent): Buffer {
  const { attempt, anchor, transaction, token, others, committed, next } = intent
  const writer = new ByteWriter().lengthPrefixed(attempt).lengthPrefixed(anchor)
  writeToken(writeToken(writer, transaction), token).varint(others.length)
  for (const key of others) writer.lengthPrefixed(key)
  writer.uint8(Number(committed !== null))
  if (committed !== null) writeTokens(writer, committed)
  if (!next) return writer.uint8(next === null ? writeKinds.delete : writeKinds.none).finish()
  const { expiresAtMs, contentType, meta } = next
  writer.uint8(meta === null ? writeKinds.put : writeKinds.putWithMeta)
  writer.varint(expiresAtMs).string(contentType)
  if (meta !== null) writer.varint(meta.length)
  for (const [name, text] of meta ?? []) writer.string(name).string(text)
  return writer.bytes(next.bytes).finish()
}

/** Errors: DecodeError. */
export function decodeIntent(encoded: Uint8Array | ByteReader): Intent {
  const reader = encoded instanceof ByteReader ? encoded : new ByteReader(encoded)
  const [attempt, anchor] = [reader.lengthPrefixed(), reader.lengthPrefixed()]
  const [transaction, token] = [readToken(reader), readToken(reader)]
  const others = reader.list(() => reader.lengthPrefixed(), atomicKeysMax)
  const committed = reader.uint8() === 1 ? readTokens(reader) : null
  const lock = { attempt, anchor, transaction, token, others, committed }
  const kind = reader.uint8()
  if (kind !== writeKinds.put && kind !== writeKinds.putWithMeta)
    return { ...lock, next: kind === writeKinds.delete ? null : undefined }
  const [expiresAtMs, contentType] = [reader.varint(), reader.string()]
  const meta =
    kind === writeKinds.put ? null : reader.list(() => [reader.string(), reader.string()] as const)
  const bytes = reader.bytes(reader.remaining)
  return { ...lock, next: { bytes, contentType, meta, expiresAtMs } }
}

export function writeToken(writer: ByteWriter, token: bigint): ByteWriter {
  return writer.uint32(Number(token >> 32n)).uint32(Number(BigInt.asUintN(32, token)))
}

export function readToken(reader: ByteReader): bigint {
  return (BigInt(reader.uint32()) << 32n) + BigInt(reader.uint32())
}

export function writeTokens(writer: ByteWriter, tokens: readonly bigint[]): ByteWriter {
  writer.varint(tokens.length)
  for (const token of tokens) writeToken(writer, token)
  return writer
}

export function readTokens(reader: ByteReader): bigint[] {
  return reader.list(() => readToken(reader), atomicKeysMax)
}
