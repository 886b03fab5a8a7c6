import { ByteReader, ByteWriter, ownBytes } from '../../core/bytes.ts'
import { checkInput } from '../../core/errors.ts'
import { hash64 } from '../../core/hash.ts'
import { vectorEntriesMax } from '../../core/limits.ts'
import { sortedByKey } from '../../core/order.ts'
import type { Version } from '../../storage/versions/version.ts'
import {
  type Dot,
  type Incarnation,
  incarnationLength,
  incarnationOf
} from '../../storage/versions/version-vector.ts'
import type { IncarnationArchives } from './incarnation-archives.ts'
import { memoize } from './memoize.ts'

/**
 * For each incarnation, the counter up to which its writes in a partition have reached all
 * replicas. Immutable. Read it with `counterOf`, which looks into archives.
 */
export interface WatermarkVector extends ReadonlyMap<Incarnation, number> {
  readonly archives?: IncarnationArchives | undefined
}

export const noWatermark: WatermarkVector = new Map()

/** The counter of an incarnation that writes no more. */
export const ended = Infinity

export function makeWatermark(
  entries: Iterable<readonly [Incarnation, number]>,
  archives: IncarnationArchives | undefined
): WatermarkVector {
  return Object.assign(new Map(entries), { archives })
}

export function counterOf(watermark: WatermarkVector, id: Incarnation): number {
  return watermark.archives?.isArchivedIn(watermark, id) ? ended : (watermark.get(id) ?? 0)
}

/** Whether the write has reached all replicas. Runs for every incoming version. */
export function isAtOrBelow(watermark: WatermarkVector, { actor, counter }: Dot): boolean {
  return watermark.size > 0 && counterOf(watermark, incarnationOf(actor)) >= counter
}

/** Whether the version and its whole causal context have reached all replicas. */
export function coversVersion(watermark: WatermarkVector, version: Version): boolean {
  for (const [actor, counter] of version.causalContext) {
    if (!isAtOrBelow(watermark, { actor, counter })) return false
  }
  return isAtOrBelow(watermark, version.dot)
}

type Operation<Result> = (a: WatermarkVector, b: WatermarkVector) => Result

// Partitions share their vectors. With thousands of entries that are not archived yet, computing
// the same result for each partition would block the event loop for seconds.
function memoizeLarge<Result>(compute: Operation<Result>): Operation<Result> {
  const cached = memoize((a: WatermarkVector) => memoize((b: WatermarkVector) => compute(a, b)))
  return (a, b) => (a.size + b.size > 1000 ? cached(a)(b) : compute(a, b))
}

/** Whether `a` is at least `b` for every incarnation. */
export const descendsWatermark = memoizeLarge((a, b) => {
  if (a === b) return true
  for (const [id, counter] of b) if (counterOf(a, id) < counter) return false
  return true
})

/** The pointwise maximum. Returns `a` itself if `b` adds nothing. */
export const joinWatermarks = memoizeLarge((a, b) => {
  if (descendsWatermark(a, b)) return a
  if (descendsWatermark(b, a)) return b
  const archives = a.archives ?? b.archives
  const kept = [...a].filter(([id]) => !archives?.isArchivedIn(b, id))
  const raised = [...b].filter(([id, counter]) => counter > counterOf(a, id))
  return makeWatermark([...kept, ...raised], archives)
})

/** The pointwise minimum. */
export const meetWatermarks = memoizeLarge((a, b) => {
  if (descendsWatermark(b, a)) return a
  if (descendsWatermark(a, b)) return b
  const met = new Map<Incarnation, number>()
  const queue = [...a]
  for (const [id, counter] of queue) {
    const least = Math.min(counter, counterOf(b, id))
    if (least > 0) met.set(id, least)
    // `b` may have some entries of an archive that it lacks.
    else for (const entry of a.archives?.entriesOf(id) ?? []) queue.push([entry, ended])
  }
  return makeWatermark(met, a.archives)
})

/** The canonical encoding, described in tombstones.proto. */
export const encodeWatermark = memoize((watermark: WatermarkVector): Buffer => {
  const writer = new ByteWriter().varint(watermark.size)
  for (const [id, counter] of sortedByKey(watermark)) {
    writer.latin1(id).varint(counter === ended ? 0 : counter)
  }
  return ownBytes(writer.finish())
})

/** Errors: DecodeError unless the bytes are canonical or empty. */
export function decodeWatermark(
  bytes: Uint8Array,
  archives?: IncarnationArchives
): WatermarkVector {
  if (bytes.length === 0) return noWatermark
  const reader = new ByteReader(bytes)
  const readEntry = () => [reader.latin1(incarnationLength), reader.varint() || ended] as const
  const watermark = makeWatermark(reader.list(readEntry, vectorEntriesMax), archives)
  checkInput(encodeWatermark(watermark).equals(bytes), 'watermark is not canonical')
  return watermark
}

/** The 64-bit hash, in hex, by which messages refer to a watermark or a table. */
export function nameOfContent(content: Uint8Array): string {
  return hash64(content).toHex()
}

export const nameOfWatermark = memoize((vector: WatermarkVector) =>
  nameOfContent(encodeWatermark(vector))
)
