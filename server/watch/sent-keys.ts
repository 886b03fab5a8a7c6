import { isAtOrBelow, type WatermarkVector } from '../../repair/tombstones/watermark-vector.ts'
import { merge } from '../../storage/versions/merge.ts'
import {
  type ConflictMode,
  isLive,
  sameVersions,
  type Versions,
  withoutExpiredValues,
  withoutValue
} from '../../storage/versions/version.ts'
import type { StableView } from '../data/data-request.ts'

/** The ETag in the view of a key that has no value. */
export const deletedEtag = ''

interface Sent {
  readonly etag: string
  /** The merge of all versions that the stream has read, without their values. */
  readonly versions: Versions
  /** When the first of the sent values expires. */
  readonly expiresAtMs: number
}

const never = Infinity

/**
 * The latest events of one stream, by key. They suppress the duplicates that the notices of several replicas would cause,
 * and reveal a read that has gone back. The oldest are forgotten, because a majority of the replicas holds them.
 */
export class SentKeys {
  readonly #mode: ConflictMode
  /** The least recently read key comes first. */
  readonly #sent = new Map<string, Sent>()
  /** The sum of `weightOf` over all keys. */
  #weight = 0
  #nextExpiryMs = never
  #isComplete = true

  constructor(mode: ConflictMode) {
    this.#mode = mode
  }

  /** Whether no key has been forgotten. */
  get isComplete(): boolean {
    return this.#isComplete
  }

  /** Undefined if the stream remembers no event of the key. */
  etagOf(key: string): string | undefined {
    return this.#sent.get(key)?.etag
  }

  /** Whether the versions lack a change that the stream has already read. */
  goesBack(key: string, versions: Versions, nowMs: number): boolean {
    const known = this.#sent.get(key)
    if (known === undefined) return false
    const live = (some: Versions) => some.filter((version) => isLive(version, nowMs))
    return !sameVersions(live(merge(known.versions, versions, this.#mode)), live(versions))
  }

  /** Records a read. Tombstones at or below the watermark are dropped, because every replica has applied them. */
  note(
    key: string,
    { view, versions }: StableView,
    watermark: WatermarkVector,
    nowMs: number
  ): void {
    const earlier = (this.#sent.get(key)?.versions ?? []).filter(
      ({ tombstone, dot }) => !tombstone || !isAtOrBelow(watermark, dot)
    )
    const read = withoutExpiredValues(versions, nowMs).map(withoutValue)
    const expiresAtMs = Math.min(...view.siblings.map((version) => version.expiresAtMs || never))
    this.#nextExpiryMs = Math.min(this.#nextExpiryMs, expiresAtMs)
    const sent = { etag: view.etag, versions: merge(earlier, read, this.#mode), expiresAtMs }
    this.#forget(key)
    this.#sent.set(key, sent)
    this.#weight += weightOf(sent)
  }

  /** Forgets the oldest keys beyond `countMax`, except the pinned ones. A key counts once for each of its siblings. */
  trim(countMax: number, pinned: { has(key: string): boolean }): void {
    for (const key of this.#sent.keys()) {
      if (this.#weight <= countMax) return
      if (pinned.has(key)) continue
      this.#forget(key)
      this.#isComplete = false
    }
  }

  /** Returns the keys with a sent value that has expired since the last call. */
  takeExpired(nowMs: number): string[] {
    if (nowMs < this.#nextExpiryMs) return []
    const expired: string[] = []
    this.#nextExpiryMs = never
    for (const [key, { expiresAtMs }] of this.#sent) {
      if (expiresAtMs <= nowMs) expired.push(key)
      else this.#nextExpiryMs = Math.min(this.#nextExpiryMs, expiresAtMs)
    }
    return expired
  }

  #forget(key: string): void {
    const sent = this.#sent.get(key)
    if (sent === undefined) return
    this.#sent.delete(key)
    this.#weight -= weightOf(sent)
  }
}

function weightOf({ versions }: Sent): number {
  return Math.max(1, versions.length)
}
