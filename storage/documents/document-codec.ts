/**
 * The encoding of a document's state, which is the value of its versions.
 *
 *   format 2 | round | [round's dot] | horizon | expiry set | writers | forgotten | remembered writers | field
 *   a field: facts with their tags | [counter] | children with their names
 *
 * A tag refers to a listed writer by its position from 1 on. The position 0 is followed by a retired writer.
 */
import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import { documentDepthMax } from '../../core/limits.ts'
import { decodeTimestamp, encodeTimestamp } from '../versions/timestamp.ts'
import { decodeActor, decodeDot, encodeDot } from '../versions/version-vector.ts'
import {
  type Counter,
  type Document,
  emptyField,
  type Field,
  type Progress,
  type Share,
  type Tag,
  type Tally,
  type Writer
} from './document.ts'

/** The content type of a version that holds a state. */
export const stateContentType = 'application/vnd.anneal.document'

const format = 2

type Positions = ReadonlyMap<Writer, number>

export function encodeDocument(state: Document): Buffer {
  const out = new ByteWriter(512)
  out.uint8(format).varint(state.round)
  if (state.roundDot !== null) encodeDot(out, state.roundDot)
  encodeTimestamp(out, state.horizonMs)
  encodeTimestamp(out, state.expirySetMs)
  out.varint(state.writers.size)
  const positions = new Map<Writer, number>()
  for (const [writer, { timeMs, counter, endedIn, isDetached }] of state.writers) {
    positions.set(writer, positions.size + 1)
    encodeTimestamp(
      out.latin1(writer).varint(counter).varint(endedIn).uint8(Number(isDetached)),
      timeMs
    )
  }
  encodeTimestamp(out, state.forgottenMs)
  out.varint(state.remembered.size)
  for (const [writer, timeMs] of state.remembered) encodeTimestamp(out.latin1(writer), timeMs)
  encodeField(out, state.root, positions)
  return out.finish()
}

function encodeField(out: ByteWriter, { facts, counter, children }: Field, positions: Positions) {
  out.varint(facts.size)
  for (const [fact, tags] of facts) {
    out.string(fact).varint(tags.length)
    for (const tag of tags) encodeTag(out, tag, positions)
  }
  out.varint(counter === null ? 0 : counter.shares.size + 1)
  if (counter !== null) {
    encodeTimestamp(out.string(String(counter.base)), counter.clearedMs)
    for (const [writer, { timeMs, added, removed }] of counter.shares) {
      encodeTag(out, { writer, timeMs }, positions)
      for (const { count, sum } of [added, removed]) out.varint(count).string(String(sum))
    }
  }
  out.varint(children.size)
  for (const [name, child] of children) encodeField(out.string(name), child, positions)
}

function encodeTag(out: ByteWriter, { writer, timeMs }: Tag, positions: Positions): void {
  const position = positions.get(writer) ?? 0
  out.varint(position)
  if (position === 0) out.latin1(writer)
  encodeTimestamp(out, timeMs)
}

/** Errors: DecodeError, also if the state has more than `fieldsMax` fields. */
export function decodeDocument(bytes: Uint8Array, fieldsMax = Number.POSITIVE_INFINITY): Document {
  const reader = new ByteReader(bytes)
  reader.expectFormat('document', format)
  const round = reader.varint()
  const roundDot = round === 0 ? null : decodeDot(reader)
  const horizonMs = decodeTimestamp(reader)
  const expirySetMs = decodeTimestamp(reader)
  const writers = new Map<Writer, Progress>()
  for (let left = reader.varint(); left > 0; left--) {
    const writer = decodeActor(reader)
    const counter = reader.varint()
    const endedIn = reader.varint()
    const isDetached = reader.uint8() !== 0
    writers.set(writer, { timeMs: decodeTimestamp(reader), counter, endedIn, isDetached })
  }
  const forgottenMs = decodeTimestamp(reader)
  const remembered = new Map<Writer, number>()
  for (let left = reader.varint(); left > 0; left--) {
    remembered.set(decodeActor(reader), decodeTimestamp(reader))
  }
  const root = decodeField(reader, [...writers.keys()], 0, { fields: fieldsMax })
  reader.finish()
  return { root, writers, round, roundDot, horizonMs, remembered, forgottenMs, expirySetMs }
}

function decodeField(
  reader: ByteReader,
  listed: readonly Writer[],
  depth: number,
  room: { fields: number }
): Field {
  if (depth > documentDepthMax) throw new DecodeError('a document nests too deeply')
  const field = emptyField()
  for (let factsLeft = reader.varint(); factsLeft > 0; factsLeft--) {
    const fact = reader.string()
    const tags: Tag[] = []
    for (let left = reader.varint(); left > 0; left--) tags.push(decodeTag(reader, listed))
    field.facts.set(fact, tags)
  }
  field.counter = decodeCounter(reader, listed)
  for (let left = reader.varint(); left > 0; left--) {
    if (--room.fields < 0) throw new DecodeError('a document has too many fields')
    field.children.set(reader.string(), decodeField(reader, listed, depth + 1, room))
  }
  return field
}

function decodeCounter(reader: ByteReader, listed: readonly Writer[]): Counter | null {
  const size = reader.varint() - 1
  if (size < 0) return null
  const base = decodeSum(reader)
  const clearedMs = decodeTimestamp(reader)
  const shares = new Map<Writer, Share>()
  const tally = (): Tally => ({ count: reader.varint(), sum: decodeSum(reader) })
  for (let left = size; left > 0; left--) {
    const { writer, timeMs } = decodeTag(reader, listed)
    shares.set(writer, { timeMs, added: tally(), removed: tally() })
  }
  return { shares, base, clearedMs }
}

function decodeSum(reader: ByteReader): bigint {
  const digits = reader.string()
  if (!/^-?\d{1,40}$/.test(digits)) throw new DecodeError('a counter is not an integer')
  return BigInt(digits)
}

function decodeTag(reader: ByteReader, listed: readonly Writer[]): Tag {
  const position = reader.varint()
  const writer = position === 0 ? decodeActor(reader) : listed[position - 1]
  if (writer === undefined) throw new DecodeError('a tag has an unknown writer')
  return { writer, timeMs: decodeTimestamp(reader) }
}
