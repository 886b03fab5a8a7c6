import type { ListChange } from '../../storage/rows/watermark-store.ts'
import type { IncarnationArchives } from './incarnation-archives.ts'
import {
  encodeWatermark,
  joinWatermarks,
  makeWatermark,
  nameOfWatermark,
  noWatermark,
  type WatermarkVector
} from './watermark-vector.ts'
import type { PartitionLists } from './watermarks-options.ts'

/**
 * The vectors that a node stores for a partition.
 *
 * A node's *floor* is its watermark plus the counters that it has proven with all its peers.
 *
 * - `watermark`: the writes that have reached all replicas.
 * - `doubt`: the floor that a damaged partition would have without the damage.
 * - `floor`: the floor of earlier ring epochs, whose proofs are gone.
 * - `votes`: the watermark that catch-ups for votes have adopted. It holds only for consistent keys.
 * - `ahead`: the peers' watermarks, while they show that this node is behind.
 */
export const vectorLists = ['watermark', 'doubt', 'floor', 'votes', 'ahead'] as const
type VectorList = (typeof vectorLists)[number]

/** Release 0.4.0 has stored a further floor with regions. Without it, the watermarks of that time would make this node look behind. */
export const statedList = 'stated'

const evictedAtOnce = 64

/** Holds the stored vectors of each partition, and finds them and those of peers by name. */
export class PartitionVectors {
  readonly #partitions: number
  readonly #archives: IncarnationArchives
  readonly #save: (change: ListChange) => void
  readonly #lists: Record<VectorList, Map<number, WatermarkVector>> = {
    watermark: new Map(),
    doubt: new Map(),
    floor: new Map(),
    votes: new Map(),
    ahead: new Map()
  }
  /** Own and peers' vectors, least recently used first. */
  readonly #byName = new Map<string, WatermarkVector>()

  constructor(
    partitions: number,
    archives: IncarnationArchives,
    save: (change: ListChange) => void
  ) {
    this.#partitions = partitions
    this.#archives = archives
    this.#save = save
  }

  restore(stored: PartitionLists<WatermarkVector>): void {
    for (const list of vectorLists) {
      for (const [partition, vector] of stored.get(list) ?? [])
        this.#lists[list].set(partition, this.intern(vector))
    }
    for (const [partition, stated] of stored.get(statedList) ?? []) {
      this.set(
        'floor',
        partition,
        joinWatermarks(this.get('floor', partition), this.intern(stated))
      )
      this.#save({ list: statedList, partition, content: null })
    }
  }

  has(list: VectorList, partition: number): boolean {
    return this.#lists[list].has(partition)
  }

  hasAny(list: VectorList): boolean {
    return this.#lists[list].size > 0
  }

  get(list: VectorList, partition: number): WatermarkVector {
    return this.#lists[list].get(partition) ?? noWatermark
  }

  /** Null removes the partition from the list. */
  set(list: VectorList, partition: number, next: WatermarkVector | null): void {
    const vector = next && this.intern(next)
    const vectors = this.#lists[list]
    if (vector === (vectors.get(partition) ?? null)) return
    if (vector === null) vectors.delete(partition)
    else vectors.set(partition, vector)
    this.#save({ list, partition, content: vector && encodeWatermark(vector) })
  }

  named(name: string): WatermarkVector | null {
    return this.#byName.get(name) ?? null
  }

  /** Returns the shared instance of a vector, bound to this node's archives. */
  intern(vector: WatermarkVector): WatermarkVector {
    if (vector.size === 0) return noWatermark
    const name = nameOfWatermark(vector)
    const known = this.#byName.get(name) ?? makeWatermark(vector, this.#archives)
    this.#byName.delete(name)
    this.#byName.set(name, known)
    // Each partition may have two own vectors and those of two peers.
    if (this.#byName.size > 4 * this.#partitions + 2 * evictedAtOnce) {
      // Peers ask for own vectors by name, so these stay. A `doubt` vector is interned again whenever it is offered.
      const { watermark, floor } = this.#lists
      const own = new Set([...watermark.values(), ...floor.values()])
      const unused = [...this.#byName].filter(([, other]) => !own.has(other))
      for (const [oldest] of unused.slice(0, evictedAtOnce)) this.#byName.delete(oldest)
    }
    return known
  }
}
