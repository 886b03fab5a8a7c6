// Converts between lists and the columns of anti_entropy.proto. The decoders throw DecodeError.

import { asBuffer, equalBytes, latin1Bytes, latin1Of, noBytes } from '../../core/bytes.ts'
import { checkInput } from '../../core/errors.ts'
import { checksum64 } from '../../core/hash.ts'
import { distinct, sum } from '../../core/lists.ts'
import { ascending } from '../../core/order.ts'
import type {
  DotLists,
  Keys,
  LeavesResponse,
  Page
} from '../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { partitionsMax } from '../../ring/ring-position.ts'
import { leafRangesOf } from '../../storage/merkle/leaf-ranges.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { stepsPerMs } from '../../storage/versions/timestamp.ts'
import {
  counterMax,
  type Dot,
  emptyVector,
  epochOf,
  incarnationLength,
  incarnationOf,
  makeActor,
  type VersionVector
} from '../../storage/versions/version-vector.ts'
import type { ResponderStream, ShippedRow } from './session-ports.ts'

/** The lengths of the digests in a message. */
export const digestLengths = {
  root: 8,
  wholeRoot: 16,
  node: 5,
  key: 5,
  keyPrefix: 3,
  entry: 6,
  wideEntry: 16,
  remainder: 16
} as const

/** Well above the rows that fit the largest page. */
const pageRowsMax = 32_768

/** Checks a rule that the schema cannot express. Errors: DecodeError. */
export function checkMessage(holds: boolean, violation: string): asserts holds {
  checkInput(holds, `invalid anti-entropy message: ${violation}`)
}

/** Cuts a column into consecutive groups of the given lengths. */
export function split<T>(column: readonly T[], lengths: readonly number[]): T[][] {
  checkMessage(sum(lengths) === column.length, 'a column does not match its counts')
  let end = 0
  return lengths.map((length) => {
    end += length
    return column.slice(end - length, end)
  })
}

function trimEnd<T>(column: readonly T[], omitted: T): T[] {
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

/** Returns the field `page` of a message, and the data that must follow that message. */
export function encodePage(rows: readonly ShippedRow[], use: 'fill' | 'repair') {
  if (rows.length === 0) return { page: undefined, data: [] }
  const parts: Uint8Array[] = []
  for (const { key, object } of rows) parts.push(key.bucket, key.key, object)
  const data = Buffer.concat(parts)
  const page = {
    bucketLengths: rows.map(({ key }) => key.bucket.length),
    keyLengths: rows.map(({ key }) => key.key.length),
    objectLengths: rows.map(({ object }) => object.length),
    checksum: use === 'fill' ? checksum64(data) : noBytes
  }
  return { page, data: [data] }
}

/** Receives the rows that a message has announced. They share the memory of their data. Errors: CallError, DecodeError. */
export async function receivePage(
  stream: Pick<ResponderStream, 'receiveData'>,
  page: Page | undefined
): Promise<ShippedRow[]> {
  if (page === undefined) return []
  const { bucketLengths, keyLengths, objectLengths, checksum } = page
  const { length } = keyLengths
  checkMessage(length <= pageRowsMax, 'a page has too many rows')
  checkMessage(
    bucketLengths.length === length && objectLengths.length === length,
    'the columns of a page differ in length'
  )
  const data = await stream.receiveData(sum(bucketLengths) + sum(keyLengths) + sum(objectLengths))
  const isStreamed = checksum.length > 0
  checkMessage(!isStreamed || equalBytes(checksum64(data), checksum), 'a page is damaged')
  const take = readerOf(data)
  return keyLengths.map((keyLength, i) => {
    const key = checkedKeyOf(take(bucketLengths[i]), take(keyLength))
    return { key, object: take(objectLengths[i]), isStreamed }
  })
}

export function encodeKeys(keys: readonly ObjectKey[]) {
  return {
    bucketLengths: keys.map(({ bucket }) => bucket.length),
    keyLengths: keys.map(({ key }) => key.length),
    names: Buffer.concat(keys.flatMap(({ bucket, key }) => [bucket, key]))
  }
}

export function decodeKeys(keys: Keys | undefined): ObjectKey[] {
  if (keys === undefined) return []
  const { bucketLengths, keyLengths, names } = keys
  checkMessage(keyLengths.length <= pageRowsMax, 'there are too many keys')
  checkMessage(
    bucketLengths.length === keyLengths.length &&
      sum(bucketLengths) + sum(keyLengths) === names.length,
    'the columns of the keys differ in length'
  )
  const take = readerOf(names)
  return keyLengths.map((keyLength, i) => checkedKeyOf(take(bucketLengths[i]), take(keyLength)))
}

/** Returns a function that cuts the next bytes off the data. */
function readerOf(data: Uint8Array): (bytes: number | undefined) => Uint8Array {
  let end = 0
  return (bytes = 0) => {
    end += bytes
    return data.subarray(end - bytes, end)
  }
}

function checkedKeyOf(bucket: Uint8Array, key: Uint8Array): ObjectKey {
  checkMessage(bucket.length <= 0xffff, 'a bucket name is too long')
  return keyOf(bucket, key)
}

export function encodeDotLists(lists: readonly (readonly Dot[])[]) {
  const dots = lists.flat()
  if (dots.length === 0) return undefined
  const incarnations = distinct(dots.map(({ actor }) => incarnationOf(actor)))
  const indexes = new Map(incarnations.map((incarnation, i) => [incarnation, i]))
  const lengths = lists.map(({ length }) => length)
  return {
    lengths: trimEnd(lengths, 0),
    incarnations: latin1Bytes(incarnations.join('')),
    incarnationIndexes: dots.map(({ actor }) => indexes.get(incarnationOf(actor)) ?? 0),
    epochs: dots.map(({ actor }) => BigInt(epochOf(actor))),
    counterOffsets: dots.map(({ actor, counter }) => BigInt(counter - epochOf(actor)))
  }
}

/** Returns the lists without the trailing empty ones. */
export function decodeDotLists(lists: DotLists | undefined): Dot[][] {
  if (lists === undefined) return []
  const incarnations = latin1Of(lists.incarnations)
  const dots = lists.incarnationIndexes.map((index, i) => {
    const incarnation = incarnations.slice(
      index * incarnationLength,
      (index + 1) * incarnationLength
    )
    const epoch = Number(lists.epochs[i])
    const counter = epoch + Number(lists.counterOffsets[i])
    checkMessage(incarnation.length === incarnationLength, 'a dot has no incarnation')
    checkMessage(counter > 0 && counter <= counterMax, 'a counter is out of range')
    return { actor: makeActor(incarnation, epoch), counter }
  })
  return split(dots, lists.lengths)
}

/** A version without its value. */
export interface VersionHeader {
  readonly dot: Dot
  readonly causalContext: VersionVector
  /** The `lwwRankOf` the version, which is its ballot in a consistent bucket. Null unless the mode is `lww`. */
  readonly timeMs: number | null
}

/** One row of a LeavesResponse. */
export interface RowHeader {
  readonly keyDigest: number
  readonly youngMs: number
  readonly versions: readonly VersionHeader[]
}

const noTime = -1

/** Converts the rows of each leaf to the columns of a LeavesResponse. */
export function encodeHeaders(leaves: readonly (readonly RowHeader[])[]) {
  const rows = leaves.flat()
  const versions = rows.flatMap((row) => row.versions)
  const keyDigests = rows.map((row) => row.keyDigest)
  const youngMs = rows.map((row) => row.youngMs)
  const times = versions.map(({ timeMs }) => (timeMs === null ? noTime : timeMs * stepsPerMs))
  const dots = versions.map(({ dot, causalContext }) => [
    dot,
    ...Array.from(causalContext, ([actor, counter]) => ({ actor, counter }))
  ])
  return {
    rowCounts: leaves.map(({ length }) => length),
    keyDigests: encodeDigests(keyDigests, digestLengths.key),
    versionCounts: rows.map((row) => row.versions.length),
    youngMs: trimEnd(youngMs, 0),
    versions: encodeDotLists(dots),
    times: trimEnd(times, noTime).map(BigInt)
  }
}

/** Returns the rows of each leaf. Errors: DecodeError. */
export function decodeHeaders(response: LeavesResponse): RowHeader[][] {
  const { keyDigests, versionCounts, youngMs, times } = response
  const versions = decodeDotLists(response.versions).map(([dot, ...seen], i): VersionHeader => {
    checkMessage(dot !== undefined, 'a version has no dot')
    const entries = seen.map(({ actor, counter }) => [actor, counter] as const)
    const causalContext = seen.length === 0 ? emptyVector : new Map(entries)
    const timeMs = Number(times[i] ?? noTime) / stepsPerMs
    return { dot, causalContext, timeMs: timeMs < 0 ? null : timeMs }
  })
  const byRow = split(versions, versionCounts)
  const rows = decodeDigests(keyDigests, digestLengths.key, byRow.length).map((keyDigest, i) => {
    return { keyDigest, youngMs: youngMs[i] ?? 0, versions: byRow[i] ?? [] }
  })
  return split(rows, response.rowCounts)
}
