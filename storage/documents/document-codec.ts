/**
 * The encoding of a document's state, which is the value of its versions.
 *
 *   format 3 | kind | round | [round's dot] | founders | writers | deleted counters | shortened state | field
 *   a field: facts with their tags | [added and removed increments] | children with their names
 *
 * A tag refers to a listed writer by its position from 1 on. The position 0 is followed by a retired writer.
 */

import { ByteReader, ByteWriter, noBytes } from '../../core/bytes.ts'
import { checkInput } from '../../core/errors.ts'
import { documentDepthMax } from '../../core/limits.ts'
import { decodeDots, encodeDots } from '../versions/dots-codec.ts'
import { decodeTimestamp, encodeTimestamp } from '../versions/timestamp.ts'
import { decodeActor } from '../versions/version-vector.ts'
import { type Increments, noIncrements, type WriterShare } from './counter.ts'
import { type Document, emptyField, type Field, liveCounterOf, stateKinds } from './document.ts'
import type { Tag, Writer, WriterProgress } from './writers.ts'

/** The content type of a version that holds a state. */
export const stateContentType = 'application/vnd.anneal.document'

const format = 3

type Positions = ReadonlyMap<Writer, number>

export function encodeDocument(state: Document): Buffer {
  const out = new ByteWriter(512)
  out.uint8(format).uint8(stateKinds.indexOf(state.kind)).varint(state.round)
  out.lengthPrefixed(encodeDots(state.roundDot === null ? [] : [state.roundDot]))
  out.varint(state.founders.length).latin1(state.founders.join(''))
  out.varint(state.writers.size)
  const positions = new Map<Writer, number>()
  for (const [writer, { timeMs, counter, closedIn }] of state.writers) {
    positions.set(writer, positions.size + 1)
    encodeTimestamp(out.latin1(writer).varint(counter).varint(closedIn), timeMs)
  }
  out.varint(deletedCountersOf(state.root)).lengthPrefixed(state.shortened ?? noBytes)
  encodeField(out, state.root, positions)
  return out.finish()
}

function deletedCountersOf(field: Field): number {
  let count = field.counter === liveCounterOf(field) ? 0 : 1
  for (const child of field.children.values()) count += deletedCountersOf(child)
  return count
}

function encodeField(out: ByteWriter, { facts, counter, children }: Field, positions: Positions) {
  out.varint(facts.size)
  for (const [fact, tags] of facts) {
    out.string(fact).varint(tags.length)
    for (const tag of tags) encodeTag(out, tag, positions)
  }
  out.uint8(counter === null ? 0 : 1)
  for (const { round, base, shares } of counter === null ? [] : [counter.added, counter.removed]) {
    out.varint(round).varint(shares.size)
    if (round > 0) out.string(String(base))
    for (const share of shares.values()) {
      encodeTag(out, share, positions)
      out.varint(share.count).string(String(share.sum))
    }
  }
  out.varint(children.size)
  for (const [name, child] of children) encodeField(out.string(name), child, positions)
}

function encodeTag(out: ByteWriter, { writer, timeMs, closedIn }: Tag, positions: Positions): void {
  const position = positions.get(writer) ?? 0
  out.varint(position)
  if (position === 0) out.latin1(writer)
  encodeTimestamp(out.varint(closedIn), timeMs)
}

/** Errors: DecodeError, also if the state has more than `fieldsMax` fields. */
export function decodeDocument(bytes: Uint8Array, fieldsMax = Infinity): Document {
  const reader = new ByteReader(bytes)
  const { deletedCounters: _, ...head } = decodeStateHead(reader)
  const shortened = reader.lengthPrefixed()
  const root = decodeField(reader, [...head.writers.keys()], 0, { fields: fieldsMax })
  reader.finish()
  return { ...head, root, shortened: shortened.length === 0 ? null : shortened }
}

/** Decodes a state up to its fields. Errors: DecodeError. */
export function decodeStateHead(reader: ByteReader) {
  reader.expectFormat('document', format)
  const kind = stateKinds[reader.uint8()]
  checkInput(kind !== undefined, 'a state has an unknown kind')
  const round = reader.varint()
  const [roundDot = null] = decodeDots(reader.lengthPrefixed())
  const founders = reader.list(() => decodeActor(reader))
  const writers = new Map<Writer, WriterProgress>()
  for (let left = reader.varint(); left > 0; left--) {
    const writer = decodeActor(reader)
    writers.set(writer, {
      counter: reader.varint(),
      closedIn: reader.varint(),
      timeMs: decodeTimestamp(reader)
    })
  }
  return { kind, round, roundDot, founders, writers, deletedCounters: reader.varint() }
}

function decodeField(
  reader: ByteReader,
  listed: readonly Writer[],
  depth: number,
  room: { fields: number }
): Field {
  checkInput(depth <= documentDepthMax, 'a document nests too deeply')
  const field = emptyField()
  for (let left = reader.varint(); left > 0; left--) {
    const fact = reader.string()
    const tags = reader.list(() => decodeTag(reader, listed))
    field.facts.set(fact, tags)
  }
  if (reader.uint8() !== 0) {
    field.counter = {
      added: decodeIncrements(reader, listed),
      removed: decodeIncrements(reader, listed)
    }
  }
  for (let left = reader.varint(); left > 0; left--) {
    checkInput(--room.fields >= 0, 'a document has too many fields')
    field.children.set(reader.string(), decodeField(reader, listed, depth + 1, room))
  }
  return field
}

function decodeIncrements(reader: ByteReader, listed: readonly Writer[]): Increments {
  const round = reader.varint()
  const size = reader.varint()
  if (round === 0 && size === 0) return noIncrements
  const base = round === 0 ? 0n : decodeSum(reader)
  const shares = new Map<Writer, WriterShare>()
  for (let left = size; left > 0; left--) {
    const { writer, closedIn, timeMs } = decodeTag(reader, listed)
    shares.set(writer, { writer, closedIn, timeMs, count: reader.varint(), sum: decodeSum(reader) })
  }
  return { shares, base, round }
}

function decodeSum(reader: ByteReader): bigint {
  const digits = reader.string()
  checkInput(/^-?\d{1,40}$/.test(digits), 'a counter is not an integer')
  return BigInt(digits)
}

function decodeTag(reader: ByteReader, listed: readonly Writer[]): Tag {
  const position = reader.varint()
  const writer = position === 0 ? decodeActor(reader) : listed[position - 1]
  checkInput(writer !== undefined, 'a tag has an unknown writer')
  return { writer, closedIn: reader.varint(), timeMs: decodeTimestamp(reader) }
}
