import { latin1Bytes } from '../../../core/bytes.ts'
import { inlineValueBytesMax, kibi } from '../../../core/limits.ts'
import { maxBy } from '../../../core/order.ts'
import type { Clock, RandomSource } from '../../../core/ports.ts'
import { type ObjectKey, parseObjectKey } from '../../../storage/rows/keys.ts'
import { type Generations, nameBytesOf } from '../../../storage/rows/stored-bucket.ts'
import { isState } from '../../../storage/versions/lifetime.ts'
import { valueBytesOf } from '../../../storage/versions/object-codec.ts'
import { liveVersions, type Versions } from '../../../storage/versions/version.ts'
import type { NodeFigures } from '../cluster-view.ts'
import { reportedKeysMax } from './hot-keys.ts'
import { type KeyCounter, KeySketch, perSecond } from './key-sketch.ts'
import { reportedBytesMax } from './sanitize-message.ts'

/** The live values of a key. */
export interface KeySize {
  readonly bytes: number
  readonly siblings: number
}

/** A key with more siblings has *many*. The alert AnnealManySiblings uses the same value. */
export const usualSiblingsMax = 8
/** A key of this size is very large, even if it is rarely used. */
const veryLargeBytes = 512 * kibi
/** The most small uses that one large use outweighs in the sample. Without a limit, a huge key would take all samples. */
const unitsMax = 64

/** Orders keys by how much they need an operator: many siblings come before any size. */
export function gravityOf({ bytes, siblings }: KeySize): number {
  return siblings > usualSiblingsMax ? siblings : -1 / bytes
}

/**
 * Finds the keys that move the most bytes, and the keys of this replica that are very large or have many siblings. The sizes
 * are known only here, below the protocols: a patch of ten bytes rewrites its document, and a blind put sends all siblings.
 */
export class KeyCosts {
  readonly #clock: Clock
  readonly #sketch: KeySketch
  readonly #siblingsPerRead: { observe(siblings: number): void }
  /** By the id of the object key. Only this node's own rows are listed, so the write that resolves a key also removes it. */
  readonly #costly = new Map<string, KeySize>()

  constructor(
    clock: Clock,
    random: Pick<RandomSource, 'fraction'>,
    siblingsPerRead: { observe(siblings: number): void }
  ) {
    this.#clock = clock
    this.#sketch = new KeySketch(clock, random)
    this.#siblingsPerRead = siblingsPerRead
  }

  /** Records a get that this node has coordinated, with the versions that it has found. */
  noteGet(key: ObjectKey, versions: Versions): void {
    const siblings = this.#siblingsOf(versions)
    this.#siblingsPerRead.observe(siblings)
    this.noteRead(key, valueBytesOf(versions), siblings)
  }

  /** Records a read of a key with this size. */
  noteRead(key: ObjectKey, bytes: number, siblings: number): void {
    const counter = this.#sample(key, true, bytes)
    if (counter !== null) this.#noteSize(counter, bytes, siblings)
  }

  /** Records that this replica has replaced a row. Null means that it has removed the row. */
  noteWrite(key: ObjectKey, versions: Versions | null): void {
    if (this.#costly.size > 0) this.#costly.delete(key.id)
    if (versions === null) return
    this.noteStored(key, versions)
    const bytes = valueBytesOf(versions)
    // The small write that resolves or deletes a large key is rarely sampled, and must still correct its size.
    const counter = this.#sample(key, false, bytes) ?? this.#sketch.find(key.id)
    if (counter !== undefined) this.#noteSize(counter, bytes, this.#siblingsOf(versions))
  }

  /** Remembers a row of this replica if it is costly. Reads report their rows too, so a key is found again after a restart. */
  noteStored(key: ObjectKey, versions: Versions): void {
    if (!isCostly(valueBytesOf(versions), versions.length)) return
    if (this.#costly.has(key.id) || !isReportable(key)) return
    const bytes = valueBytesOf(liveVersions(versions, this.#clock.now()))
    const siblings = this.#siblingsOf(versions)
    if (!isCostly(bytes, siblings)) return
    this.#costly.set(key.id, { bytes, siblings })
    if (this.#costly.size > reportedKeysMax)
      this.#costly.delete(maxBy([...this.#costly], ([, size]) => -gravityOf(size))[0])
  }

  /** Returns the keys for this node's status, without those of dropped buckets. */
  report(
    generations: Pick<Generations, 'isDropped'>
  ): Pick<NodeFigures, 'measuredKeys' | 'costlyKeys'> {
    const named = <Figures>(id: string, figures: Figures) => {
      const { bucket, key } = parseObjectKey(latin1Bytes(id))
      return generations.isDropped(bucket) ? [] : [{ bucket: nameBytesOf(bucket), key, ...figures }]
    }
    const nowMs = this.#clock.monotonic()
    const frequent = this.#sketch.frequent()
    const heavy = frequent.toSorted((a, b) => trafficOf(b) - trafficOf(a))
    const chosen = new Set([heavy, frequent].flatMap((all) => all.slice(0, reportedKeysMax)))
    return {
      measuredKeys: [...chosen].flatMap((counter) =>
        named(counter.id, {
          readsPerSecond: perSecond(counter.reads),
          writesPerSecond: perSecond(counter.writes),
          readBytesPerSecond: perSecond(counter.readBytes),
          writtenBytesPerSecond: perSecond(counter.writtenBytes),
          bytes: counter.bytes,
          siblings: counter.siblings,
          ageMs: nowMs - counter.notedMs
        })
      ),
      costlyKeys: [...this.#costly].flatMap(([id, size]) => named(id, size))
    }
  }

  /** Counts a use if it is sampled. A larger key has a higher chance, so that many small requests cannot hide it. */
  #sample(key: ObjectKey, isRead: boolean, bytes: number): KeyCounter | null {
    const units = Math.min(unitsMax, 1 + Math.floor(bytes / inlineValueBytesMax))
    const uses = this.#sketch.sample(units)
    if (uses === 0 || !isReportable(key)) return null
    const counter = this.#sketch.count(key.id, isRead, uses, units)
    counter[isRead ? 'readBytes' : 'writtenBytes'] += uses * bytes
    return counter
  }

  #noteSize(counter: KeyCounter, bytes: number, siblings: number): void {
    counter.bytes = bytes
    counter.siblings = siblings
    counter.notedMs = this.#clock.monotonic()
  }

  /** Counts the values that a client sees. The states of a document are one value. */
  #siblingsOf(versions: Versions): number {
    const first = versions[0]
    if (first === undefined) return 0
    if (versions.length === 1 && first.expiresAtMs === 0) return Number(!first.tombstone)
    const live = liveVersions(versions, this.#clock.now())
    return live.some(isState) ? 1 : live.length
  }
}

function isCostly(bytes: number, siblings: number): boolean {
  return bytes >= veryLargeBytes || siblings > usualSiblingsMax
}

function isReportable({ bucket, key }: ObjectKey): boolean {
  return key.length <= reportedBytesMax && nameBytesOf(bucket).length <= reportedBytesMax
}

function trafficOf({ readBytes, writtenBytes }: KeyCounter): number {
  return readBytes + writtenBytes
}
