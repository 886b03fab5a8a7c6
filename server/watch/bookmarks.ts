import { ByteReader, ByteWriter, latin1Bytes, noBytes } from '../../core/bytes.ts'
import type { BookmarkRow, WatchedCluster } from './watch-ports.ts'

/** A moment in the life of a watching node's process. A cursor's bookmark is later than the reads of all its events. */
export interface Bookmark {
  /** Names the process by a part of its first incarnation, which is random. */
  readonly run: number
  readonly count: number
}

type Membership = Pick<WatchedCluster, 'selfId' | 'ring'>

const storedRunsMax = 32
const metRunsMax = 4096

/**
 * Issues and recognises the bookmarks of cursors. They reveal that all disks have gone back, which no node can tell from a restart.
 * A bookmark holds if its node's disk still has it, or if a process that has met its run is still alive.
 * See docs/internals/consistent.md#restores.
 */
export class Bookmarks {
  readonly run: number
  readonly #row: BookmarkRow
  readonly #cluster: Membership
  /** The last count of each run of this node that has issued a bookmark, the oldest first. */
  readonly #counts = new Map<number, number>()
  readonly #met = new Set<number>()

  constructor(row: BookmarkRow, cluster: Membership) {
    this.#row = row
    this.#cluster = cluster
    this.run = latin1Bytes(row.incarnation).readUIntBE(0, 6)
    const reader = new ByteReader(row.read() ?? noBytes)
    while (reader.remaining > 0) this.#counts.set(reader.varint(), reader.varint())
  }

  /** Resolves with a new bookmark once it is on disk. A full disk skips the write, which at worst expires a cursor needlessly. */
  async issue(): Promise<Bookmark> {
    const bookmark = { run: this.run, count: (this.#counts.get(this.run) ?? 0) + 1 }
    this.#counts.set(bookmark.run, bookmark.count)
    const writer = new ByteWriter()
    for (const [run, count] of [...this.#counts].slice(-storedRunsMax))
      writer.varint(run).varint(count)
    try {
      if (this.#row.hasRoom()) await this.#row.write(writer.finish())
    } catch {
      // The store reports its own failure, which stops the node.
    }
    return bookmark
  }

  /** Notes that this process is alive at the same time as a watching node's run. */
  meet(run: number): void {
    this.#met.add(run)
    const [oldest] = this.#met
    if (oldest !== undefined && this.#met.size > metRunsMax) this.#met.delete(oldest)
  }

  /** Whether this node can confirm that the cluster has not gone back behind the bookmark. */
  knows({ run, count }: Bookmark): boolean {
    const cluster = this.#cluster
    // A node outside the ring holds no data, so it may outlive a restore.
    if (!cluster.ring().memberIds.includes(cluster.selfId)) return false
    return this.#met.has(run) || count <= (this.#counts.get(run) ?? 0)
  }
}
