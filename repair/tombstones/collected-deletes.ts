import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { checkInput } from '../../core/errors.ts'
import { hash64 } from '../../core/hash.ts'
import { sortedByKey } from '../../core/order.ts'
import type { Clock } from '../../core/ports.ts'
import type { Version } from '../../storage/versions/version.ts'
import {
  type Incarnation,
  incarnationLength,
  incarnationOf
} from '../../storage/versions/version-vector.ts'
import { counterOf, type WatermarkVector } from './watermark-vector.ts'

/** An upper bound on the tombstones and expired values that any node has collected in some buckets. */
export interface Collected {
  /** For each incarnation, the highest collected counter and the time of the latest collection. */
  readonly dots: ReadonlyMap<Incarnation, { readonly counter: number; readonly timeMs: number }>
  /** The latest expiry of a collected value; 0 if there is none. */
  readonly expiryMs: number
  /** The latest time among the entries that `dots` had no room for; 0 if there are none. */
  readonly omittedMs: number
}

/** Buckets share the records by a hash of their names, so that the number of records is bounded. */
const slots = 1024
const entriesMax = 256
/** An upper bound on the difference between two clocks. It matters only for the omitted entries. */
const clockMarginMs = 24 * 3600 * 1000
/** After this many changes within a second, a record is rounded up, so that a mass collection does not rewrite it for each row. */
const exactChangesMax = 64
const roundingWrites = 4096
const roundingMs = 1000

/**
 * The kind of these records in the gossiped table. The key is the slot, a decimal number. They are quiet, because each replica
 * notes its own collections, and a watch that needs them fetches them from a quorum.
 */
export const collectedKind = {
  name: 'collected',
  recordsMax: slots,
  isQuiet: true,
  encode({ dots, expiryMs, omittedMs }: Collected): Uint8Array {
    const writer = new ByteWriter().varint(expiryMs).varint(omittedMs)
    for (const [id, { counter, timeMs }] of sortedByKey(dots)) {
      writer.latin1(id).varint(counter).varint(timeMs)
    }
    return writer.finish()
  },
  decode(bytes: Uint8Array, key: string): Collected {
    const reader = new ByteReader(bytes)
    const [expiryMs, omittedMs] = [reader.varint(), reader.varint()]
    const dots = new Map<Incarnation, { counter: number; timeMs: number }>()
    while (reader.remaining > 0) {
      const id = reader.latin1(incarnationLength)
      dots.set(id, { counter: reader.varint(), timeMs: reader.varint() })
    }
    checkInput(
      dots.size <= entriesMax && key === String(Number.parseInt(key, 10) & (slots - 1)),
      'a record of collected deletes is malformed'
    )
    return { dots, expiryMs, omittedMs }
  },
  merge(a: Collected, b: Collected): Collected {
    const dots = new Map(a.dots)
    for (const [id, theirs] of b.dots) {
      const { counter, timeMs } = dots.get(id) ?? theirs
      dots.set(id, {
        counter: Math.max(counter, theirs.counter),
        timeMs: Math.max(timeMs, theirs.timeMs)
      })
    }
    const latestFirst = sortedByKey(dots).sort(([, x], [, y]) => y.timeMs - x.timeMs)
    return {
      dots: new Map(latestFirst.slice(0, entriesMax)),
      expiryMs: Math.max(a.expiryMs, b.expiryMs),
      omittedMs: Math.max(a.omittedMs, b.omittedMs, latestFirst[entriesMax]?.[1].timeMs ?? 0)
    }
  }
}

/** The records of `collectedKind`. `put` merges, and stages the write at once. */
interface CollectedRecords {
  get(slot: string): Collected | undefined
  put(slot: string, value: Collected): unknown
}

/**
 * Records which deletes have been collected, so that a watch can tell whether a scan still finds all changes since its
 * cursor. A node fetches the records when it links with a peer and during a membership change, so they outlive the disks and
 * the members that did the collecting.
 */
export class CollectedDeletes {
  readonly #records: CollectedRecords
  readonly #clock: Clock
  #second = 0
  #changesInSecond = 0

  constructor(records: CollectedRecords, clock: Clock) {
    this.#records = records
    this.#clock = clock
  }

  /** Call this before the removal of the version is staged. `watermark` is that of its partition. */
  note(bucket: Uint8Array, { dot, expiresAtMs }: Version, watermark: WatermarkVector): void {
    const slot = slotOf(bucket)
    const id = incarnationOf(dot.actor)
    const known = this.#records.get(slot)
    const hasDot = dot.counter <= (known?.dots.get(id)?.counter ?? 0)
    if (hasDot && expiresAtMs <= (known?.expiryMs ?? 0)) return
    const timeMs = Math.floor(this.#clock.now())
    let { counter } = dot
    let expiryMs = expiresAtMs
    if (this.#countChange() > exactChangesMax) {
      counter = Math.max(counter, Math.min(counter + roundingWrites, counterOf(watermark, id)))
      if (expiryMs > 0) expiryMs = Math.max(expiryMs, Math.min(expiryMs + roundingMs, timeMs))
    }
    this.#records.put(slot, { dots: new Map([[id, { counter, timeMs }]]), expiryMs, omittedMs: 0 })
  }

  /** Whether a delete above the watermark, or a value that expired after the time, may have been collected in the bucket. */
  hasAnyAfter(bucket: Uint8Array, watermark: WatermarkVector, timeMs: number): boolean {
    const known = this.#records.get(slotOf(bucket))
    if (known === undefined) return false
    const { dots, expiryMs, omittedMs } = known
    if (expiryMs > timeMs || (omittedMs > 0 && omittedMs + clockMarginMs > timeMs)) return true
    return dots.entries().some(([id, { counter }]) => counter > counterOf(watermark, id))
  }

  #countChange(): number {
    const second = Math.floor(this.#clock.monotonic() / 1000)
    this.#changesInSecond = second === this.#second ? this.#changesInSecond + 1 : 1
    this.#second = second
    return this.#changesInSecond
  }
}

function slotOf(bucket: Uint8Array): string {
  const [high = 0, low = 0] = hash64(bucket)
  return String(((high << 8) | low) & (slots - 1))
}
