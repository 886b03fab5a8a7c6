import type { Dot } from '../../storage/versions/version-vector.ts'
import type { PartitionVectors } from './partition-vectors.ts'
import {
  descendsWatermark,
  isAtOrBelow,
  joinWatermarks,
  noWatermark,
  type WatermarkVector
} from './watermark-vector.ts'

interface PeerWatermarksOptions {
  readonly vectors: Pick<PartitionVectors, 'get' | 'set' | 'intern'>
  /** See `Watermarks.floor`. */
  readonly floor: (partition: number) => WatermarkVector
  readonly isReplica: (partition: number) => boolean
  /** The other replicas of the partition, except those that an operator has declared dead. */
  readonly livingPeersOf: (partition: number) => readonly string[]
}

/**
 * Compares the peers' watermarks with this node's floor. A watermark exceeds the floor only if this node has lost data,
 * which is how a node learns that its disk is new or an old copy.
 */
export class PeerWatermarks {
  /** Called when a partition turns out to be behind. */
  onBehind: (partition: number) => void = () => {}
  /** Called when the consistent keys of a partition turn out to be behind. */
  onBehindForVotes: (partition: number) => void = () => {}
  readonly #options: PeerWatermarksOptions
  /** The join of the peers' watermarks, for partitions in which it exceeds this node's floor. */
  readonly #ahead = new Map<number, WatermarkVector>()
  /** The peers that have said that they are not ahead, since this node last heard a watermark that is. */
  readonly #notAhead = new Map<number, Set<string>>()
  readonly #wereBehind = new Set<number>()
  /** The partitions that were behind before the start, and about which no peer has been heard since. */
  readonly #unannounced = new Set<number>()

  constructor(options: PeerWatermarksOptions) {
    this.#options = options
  }

  /** The partitions in which a peer's watermark exceeds this node's floor. */
  get partitionsAhead(): readonly number[] {
    return [...this.#ahead.keys()]
  }

  /** Whether a peer is ahead in any partition, or has shown one to be behind since the start. */
  get hasBeenAhead(): boolean {
    return this.#ahead.size + this.#wereBehind.size > 0
  }

  /** Takes over a stored vector. Otherwise a restart would let two old disks serve deleted values while the third is down. */
  restore(partition: number, ahead: WatermarkVector): void {
    this.#ahead.set(partition, this.#options.vectors.intern(ahead))
    this.#wereBehind.add(partition)
    this.#unannounced.add(partition)
  }

  /** Records a watermark of another replica. `peer` is given if that is its present one, which is empty if it has none. */
  hear(partition: number, vector: WatermarkVector, peer?: string): void {
    if (vector.size === 0 && !this.#ahead.has(partition)) return
    const isAnnounced = !this.#unannounced.delete(partition)
    const wasBehind = isAnnounced && this.isBehind(partition)
    const wasBehindForVotes = isAnnounced && this.isBehindForVotes(partition)
    const heard = this.#options.vectors.intern(vector)
    this.#ahead.set(partition, joinWatermarks(this.#ahead.get(partition) ?? noWatermark, heard))
    if (this.#showsBehind(partition, heard)) this.#notAhead.delete(partition)
    else if (wasBehind && peer !== undefined)
      this.#notAhead.getOrInsertComputed(partition, () => new Set()).add(peer)
    this.recheck(partition)
    if (!wasBehindForVotes && this.isBehindForVotes(partition)) this.onBehindForVotes(partition)
    if (wasBehind || !this.isBehind(partition)) return
    this.#wereBehind.add(partition)
    this.onBehind(partition)
  }

  /** Whether the partition is behind, and this watermark alone would show that. */
  #showsBehind(partition: number, vector: WatermarkVector): boolean {
    const { vectors, floor } = this.#options
    return (
      this.isBehind(partition) &&
      !descendsWatermark(floor(partition), vector) &&
      !descendsWatermark(vectors.get('doubt', partition), vector)
    )
  }

  /**
   * Forgets the peers' watermarks if the floor has reached them. Call it when the floor or the ring has changed.
   *
   * It also does so once no living peer is ahead any more. The disk that was ahead is then lost. The others could never catch
   * up with it, so they would serve no reads and fill no replacement.
   */
  recheck(partition: number): void {
    const { vectors, floor, isReplica, livingPeersOf } = this.#options
    const ahead = this.#ahead.get(partition)
    if (ahead === undefined) return
    const isOver =
      !isReplica(partition) ||
      descendsWatermark(vectors.get('watermark', partition), ahead) ||
      descendsWatermark(floor(partition), ahead) ||
      livingPeersOf(partition).every((id) => this.#notAhead.get(partition)?.has(id))
    if (isOver) {
      this.#ahead.delete(partition)
      this.#notAhead.delete(partition)
    }
    vectors.set('ahead', partition, this.isBehind(partition) ? ahead : null)
  }

  /**
   * Whether the disk is new or an old copy, so that it must serve no reads of the partition. Damage
   * alone does not count, because it resurrects nothing.
   */
  isBehind(partition: number): boolean {
    const ahead = this.#ahead.get(partition)
    return (
      ahead !== undefined &&
      !descendsWatermark(this.#options.vectors.get('doubt', partition), ahead)
    )
  }

  /** Like `isBehind`, for the consistent keys alone. They catch up before the other rows. */
  isBehindForVotes(partition: number): boolean {
    const adopted = this.#options.vectors.get('votes', partition)
    const ahead = this.#ahead.get(partition) ?? noWatermark
    return this.isBehind(partition) && !descendsWatermark(adopted, ahead)
  }

  /** Whether the partition has been behind at any time since the start. */
  hasBeenBehind(partition: number): boolean {
    return this.#wereBehind.has(partition)
  }

  /** Whether a peer's watermark exceeds this node's floor and covers the dot. */
  isAheadAt(partition: number, dot: Dot): boolean {
    const ahead = this.#ahead.get(partition)
    return ahead !== undefined && isAtOrBelow(ahead, dot)
  }
}
