import type { Ring } from '../../ring/ring.ts'
import { allPartitions } from '../../ring/ring.ts'
import type { Store } from '../../storage/rows/store.ts'

/** A node's role in a partition. An `unfilled` replica lacks the rows from before it became one. */
export type PartitionRole = 'filled' | 'unfilled' | 'none'

interface FilledOptions {
  readonly selfId: string
  readonly store: Pick<Store, 'readMeta' | 'writeMeta'>
  readonly ring: () => Ring
}

/** The rows and bytes that this node has received for one layout. */
export interface Moved {
  readonly layout: string
  readonly rows: number
  readonly bytes: number
}

const row = 'filled-partitions'

/**
 * Records the partitions whose rows this node has received. The disk lists the filled partitions, not the unfilled
 * ones. A replica that loses the record or its disk therefore abstains, and an empty replica never answers "not found".
 */
export class FilledPartitions {
  readonly #options: FilledOptions
  /** The filled partitions. Null in layout 0, where every replica has held its partitions from the start. */
  #filled: Set<number> | null = null
  #moved: Moved = { layout: '', rows: 0, bytes: 0 }
  /** The ring in which all partitions were last found to be filled. */
  #completeIn: Ring | null = null

  constructor(options: FilledOptions, hasChangedMembers: boolean) {
    this.#options = options
    if (!hasChangedMembers) return
    const stored = JSON.parse(options.store.readMeta(row)?.toString() ?? '{}')
    const listed: number[] = stored.filled ?? []
    this.#filled = new Set(listed.filter((one) => options.ring().holds(one, options.selfId)))
    this.#moved = stored.moved ?? this.#moved
  }

  has(partition: number): boolean {
    return this.#filled === null || this.#filled.has(partition)
  }

  readonly roleIn = (partition: number): PartitionRole => {
    const { ring, selfId } = this.#options
    if (!ring().holds(partition, selfId)) return 'none'
    return this.has(partition) ? 'filled' : 'unfilled'
  }

  /** Whether no partition is `unfilled`. Once that holds in a ring, the answer takes constant time. */
  readonly isComplete = (): boolean => {
    const ring = this.#options.ring()
    if (this.#completeIn === ring) return true
    if (allPartitions(ring).some((one) => this.roleIn(one) === 'unfilled')) return false
    this.#completeIn = ring
    return true
  }

  movedFor(layout: string): Moved {
    return this.#moved.layout === layout ? this.#moved : { layout, rows: 0, bytes: 0 }
  }

  /**
   * Enters a new ring, and keeps only the partitions that this node still holds. `hasData` is true if the node knew
   * that the cluster has data.
   */
  enter(isKept: (partition: number) => boolean, hasData: boolean): void {
    const ring = this.#options.ring()
    this.#completeIn = null
    const founded = hasData ? allPartitions(ring) : []
    this.#filled = new Set([...(this.#filled ?? founded)].filter(isKept))
    this.#save()
  }

  /** Marks partitions as filled. Call it after their rows and watermarks are staged. */
  add(partitions: readonly number[], { layout, rows, bytes }: Moved): void {
    const before = this.movedFor(layout)
    const updates = partitions.filter((partition) => !this.has(partition))
    if (updates.length === 0 && rows === 0) return
    for (const partition of updates) this.#filled?.add(partition)
    this.#moved = { layout, rows: before.rows + rows, bytes: before.bytes + bytes }
    this.#save()
  }

  // A failed batch stops the node. A change made while the store closes is lost, as in a crash.
  #save(): void {
    const content = JSON.stringify({ filled: [...(this.#filled ?? [])], moved: this.#moved })
    const write = async () => this.#options.store.writeMeta(row, Buffer.from(content))
    write().catch(() => {})
  }
}
