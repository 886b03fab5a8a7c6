import { uint32At } from '../../core/bytes.ts'
import type { ObjectKey } from '../rows/keys.ts'

const placesByDefault = 1 << 17
const tagOffset = 0
const placeOffset = 4

/**
 * Remembers the last counter (with `lww`, the time) that this process wrote to recent rows. It detects a row that has
 * reverted on disk with a valid checksum. An actor must not continue on such a row: its vectors would cover the lost
 * versions and delete them on other replicas.
 *
 * It is a direct-mapped table of 2.5 MiB. docs/internals/requests.md#reverted-rows covers the rows that it has evicted.
 */
export class RecentDots {
  readonly #tags: Uint32Array
  readonly #lasts: Float64Array
  readonly #epochs: Float64Array

  constructor(places = placesByDefault) {
    this.#tags = new Uint32Array(places)
    this.#lasts = new Float64Array(places)
    this.#epochs = new Float64Array(places)
  }

  /** Returns the last counter or time that was recorded for the key, or 0 if it is unknown. */
  last({ ringPosition }: ObjectKey): number {
    const place = this.#placeOf(ringPosition)
    return this.#tags[place] === tagOf(ringPosition) ? (this.#lasts[place] ?? 0) : 0
  }

  /** The actor epoch of the write with which the key entered the table. */
  since(key: ObjectKey): number | undefined {
    return this.last(key) === 0 ? undefined : this.#epochs[this.#placeOf(key.ringPosition)]
  }

  note(key: ObjectKey, last: number, epoch: number): void {
    const place = this.#placeOf(key.ringPosition)
    if (this.last(key) === 0) this.#epochs[place] = epoch
    this.#tags[place] = tagOf(key.ringPosition)
    this.#lasts[place] = last
  }

  clear(): void {
    this.#lasts.fill(0)
  }

  #placeOf(ringPosition: Uint8Array): number {
    return uint32At(ringPosition, placeOffset) % this.#tags.length
  }
}

function tagOf(ringPosition: Uint8Array): number {
  return uint32At(ringPosition, tagOffset)
}
