import type { ObjectKey } from '../rows/keys.ts'

const placesByDefault = 1 << 17
const tagOffset = 0
const placeOffset = 4

/**
 * Remembers the last counter (with `lww`, the time) that this process wrote to recent rows. It detects a row that has
 * reverted on disk with a valid checksum. An actor must not continue on such a row: its vectors would cover the lost
 * versions and delete them on other replicas.
 *
 * A direct-mapped table of 1.5 MiB. The scrub checks the rows that it has evicted.
 */
export class RecentDots {
  readonly #tags: Uint32Array
  readonly #lasts: Float64Array

  constructor(places = placesByDefault) {
    this.#tags = new Uint32Array(places)
    this.#lasts = new Float64Array(places)
  }

  /** Returns the last counter or time that was recorded for the key, or 0 if it is unknown. */
  last({ token }: ObjectKey): number {
    const place = this.#placeOf(token)
    return this.#tags[place] === tagOf(token) ? (this.#lasts[place] ?? 0) : 0
  }

  note({ token }: ObjectKey, last: number): void {
    const place = this.#placeOf(token)
    this.#tags[place] = tagOf(token)
    this.#lasts[place] = last
  }

  #placeOf(token: Uint8Array): number {
    return uint32At(token, placeOffset) % this.#tags.length
  }
}

function tagOf(token: Uint8Array): number {
  return uint32At(token, tagOffset)
}

// A DataView would force V8 to move a fresh digest off its heap.
function uint32At(bytes: Uint8Array, at: number): number {
  const low = (bytes[at] ?? 0) | ((bytes[at + 1] ?? 0) << 8)
  const high = (bytes[at + 2] ?? 0) | ((bytes[at + 3] ?? 0) << 8)
  return ((high << 16) | low) >>> 0
}
