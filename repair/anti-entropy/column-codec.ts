// Converts between lists and the columns of anti_entropy.proto. The decoders throw DecodeError.

import { asBuffer, equalBytes, latin1Bytes, latin1Of, noBytes } from '../../core/bytes.ts'
import { checksum64 } from '../../core/hash.ts'
import { distinct, sum } from '../../core/lists.ts'
import { ascending } from '../../core/order.ts'
import type { DotLists, Rows } from '../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { partitionsMax } from '../../ring/ring-position.ts'
import { leafRangesOf } from '../../storage/merkle/leaf-ranges.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import {
  counterMax,
  type Dot,
  epochOf,
  incarnationLength,
  incarnationOf,
  makeActor
} from '../../storage/versions/version-vector.ts'
import { checkMessage } from './messages.ts'
import type { ShippedRow } from './session-replica.ts'

/** Cuts a column into consecutive groups of the given lengths. */
export function split<T>(column: readonly T[], lengths: readonly number[]): T[][] {
  checkMessage(sum(lengths) === column.length, 'a column does not match its counts')
  let end = 0
  return lengths.map((length) => {
    end += length
    return column.slice(end - length, end)
  })
}

export function trimEnd<T>(column: readonly T[], omitted: T): T[] {
  return column.slice(0, column.findLastIndex((value) => value !== omitted) + 1)
}

export function encodeDeltas(ascending: readonly number[]): number[] {
  return ascending.map((number, i) => number - (ascending[i - 1] ?? 0))
}

export function decodeDeltas(deltas: readonly number[]): number[] {
  let number = 0
  return deltas.map((delta) => {
    number += delta
    return number
  })
}

export function encodeRanges(partitions: readonly number[]): number[] {
  const runs = leafRangesOf(partitions.toSorted(ascending), 0)
  return encodeDeltas(runs.flatMap(({ first, end }) => [first, end]))
}

export function decodeRanges(ranges: readonly number[]): number[] {
  checkMessage(sum(ranges) <= partitionsMax, 'a partition is out of range')
  // A few bytes can name all partitions, so the array is allocated only once.
  const partitions = new Array<number>(sum(ranges.filter((_, i) => i % 2 === 1)))
  let count = 0
  let next = 0
  for (const [i, length] of ranges.entries()) {
    if (i % 2 === 1) for (let n = 0; n < length; n++) partitions[count++] = next + n
    next += length
  }
  return partitions
}

/** Concatenates digests of up to 6 bytes that are held as numbers. */
export function encodeDigests(digests: readonly number[], width: number): Buffer {
  const bytes = Buffer.allocUnsafe(digests.length * width)
  for (const [i, digest] of digests.entries()) bytes.writeUIntBE(digest, i * width, width)
  return bytes
}

export function decodeDigests(column: Uint8Array, width: number, count: number): number[] {
  checkMessage(column.length === count * width, 'the number of digests is wrong')
  const bytes = asBuffer(column)
  return Array.from({ length: count }, (_, i) => bytes.readUIntBE(i * width, width))
}

/** Returns the size of a row without any protocol overhead. */
export function rowBytes({ key, object }: ShippedRow): number {
  return key.bucket.length + key.key.length + object.length
}

export function encodeRows(rows: readonly ShippedRow[], isPage = false) {
  if (rows.length === 0) return undefined
  const parts: Uint8Array[] = []
  for (const { key, object } of rows) parts.push(key.bucket, key.key, object)
  const data = Buffer.concat(parts)
  return {
    bucketLengths: rows.map(({ key }) => key.bucket.length),
    keyLengths: rows.map(({ key }) => key.key.length),
    objectLengths: rows.map(({ object }) => object.length),
    data,
    pageChecksum: isPage ? checksum64(data) : noBytes
  }
}

/** Yields rows lazily. Thousands of decoded rows in queued messages would make every garbage collection slow. */
export function* decodeRows(rows: Rows | undefined): Generator<ShippedRow> {
  if (rows === undefined) return
  const data = asBuffer(rows.data)
  const isStreamed = rows.pageChecksum.length > 0
  checkMessage(!isStreamed || equalBytes(checksum64(data), rows.pageChecksum), 'a page is damaged')
  let end = 0
  const take = (length: number | undefined) => {
    checkMessage(length !== undefined && end + length <= data.length, 'a row is truncated')
    end += length
    return data.subarray(end - length, end)
  }
  for (let i = 0; i < rows.keyLengths.length; i++) {
    const bucket = take(rows.bucketLengths[i])
    const key = take(rows.keyLengths[i])
    checkMessage(bucket.length <= 0xffff, 'a bucket name is too long')
    const object = take(rows.objectLengths[i])
    yield { key: keyOf(bucket, key), object, isStreamed }
  }
}

export function encodeDotLists(lists: readonly (readonly Dot[])[]) {
  const dots = lists.flat()
  if (dots.length === 0) return undefined
  const incarnations = distinct(dots.map(({ actor }) => incarnationOf(actor)))
  const indexes = new Map(incarnations.map((incarnation, i) => [incarnation, i]))
  const lengths = lists.map(({ length }) => length)
  return {
    lengths: trimEnd(lengths, 0),
    incarnations: incarnations.map(latin1Bytes),
    incarnationIndexes: dots.map(({ actor }) => indexes.get(incarnationOf(actor)) ?? 0),
    epochs: dots.map(({ actor }) => BigInt(epochOf(actor))),
    counterOffsets: dots.map(({ actor, counter }) => BigInt(counter - epochOf(actor)))
  }
}

/** Returns the lists without the trailing empty ones. */
export function decodeDotLists(lists: DotLists | undefined): Dot[][] {
  if (lists === undefined) return []
  const incarnations = lists.incarnations.map(latin1Of)
  const dots = lists.incarnationIndexes.map((index, i) => {
    const incarnation = incarnations[index]
    const epoch = Number(lists.epochs[i])
    const counter = epoch + Number(lists.counterOffsets[i])
    checkMessage(incarnation?.length === incarnationLength, 'a dot has no incarnation')
    checkMessage(counter > 0 && counter <= counterMax, 'a counter is out of range')
    return { actor: makeActor(incarnation, epoch), counter }
  })
  return split(dots, lists.lengths)
}
