import { assert } from '../../core/assert.ts'
import { mark } from '../../core/coverage-marks.ts'
import { increaseCount } from '../../core/maps.ts'
import { isDead, type Version } from '../../storage/versions/version.ts'
import type { Dot } from '../../storage/versions/version-vector.ts'
import { IncarnationArchives } from './incarnation-archives.ts'
import { KnownReports } from './known-reports.ts'
import { PartitionVectors } from './partition-vectors.ts'
import { PeerWatermarks } from './peer-watermarks.ts'
import { makePair, type PairProof, pairIncludes, ReplicaProofs } from './replica-proofs.ts'
import { emptyTable, type ReportTable } from './report-table.ts'
import { WatermarkLag } from './watermark-lag.ts'
import {
  coversVersion,
  descendsWatermark,
  isAtOrBelow,
  joinWatermarks,
  meetWatermarks,
  noWatermark,
  type WatermarkVector
} from './watermark-vector.ts'
import type { PartitionLists, WatermarksOptions } from './watermarks-options.ts'

/**
 * Decides which writes have reached all replicas, and so which tombstones may be collected. The
 * watermark of a partition is the minimum of what all pairs of its replicas have proven.
 *
 * A peer's word alone never raises it: a node with an old disk would take the writes it lost for
 * deleted ones. See docs/internals/repair.md#watermarks.
 */
export class Watermarks {
  readonly reports: KnownReports
  readonly lag: WatermarkLag
  readonly ofPeers: PeerWatermarks
  readonly sessions = new SessionEvidence()
  /** Called after a session of this node has ended equal. */
  onProof: () => void = () => {}
  readonly #options: WatermarksOptions
  readonly #proofs: ReplicaProofs
  readonly #vectors: PartitionVectors
  /** The partitions that were found damaged while the ring was unknown. */
  readonly #deferredDamage = new Set<number>()

  constructor(options: WatermarksOptions) {
    const { selfId, partitions, replicasOf, isChanging, onChange, isLiving } = options
    this.#options = options
    const archives = new IncarnationArchives((archive) => onChange({ archive }))
    const reports = new KnownReports(archives, () => {
      onChange('table')
      this.#concludeAlone()
    })
    const proofs = new ReplicaProofs({ selfId, replicasOf, isChanging, onChange }, reports)
    const vectors = new PartitionVectors(partitions, archives, onChange)
    this.reports = reports
    this.#proofs = proofs
    this.#vectors = vectors
    this.ofPeers = new PeerWatermarks({
      vectors,
      floor: (partition) => this.floor(partition),
      isReplica: (partition) => this.#isReplica(partition),
      livingPeersOf: (partition) =>
        replicasOf(partition).filter((id) => id !== selfId && isLiving(id))
    })
    this.lag = new WatermarkLag({ selfId, isChanging, reports, proofs, vectors })
  }

  /** Loads the stored state. Call it before any other method. */
  restore(tables: PartitionLists<ReportTable>, vectors: PartitionLists<WatermarkVector>): void {
    this.#proofs.restore(tables)
    this.#vectors.restore(vectors)
    for (const [partition, ahead] of vectors.get('ahead') ?? [])
      this.ofPeers.restore(partition, ahead)
  }

  /** Stages all changes now, so that no row staged afterwards reaches the disk without them. */
  flush(): void {
    this.#options.flush()
  }

  /** The watermark of the partition. It is empty while the partition is damaged. */
  vector(partition: number): WatermarkVector {
    return this.#vectors.get('watermark', partition)
  }

  /** The watermark for the consistent keys. It is ahead of `vector` while only they have caught up. Damage voids it too. */
  vectorForVotes(partition: number): WatermarkVector {
    if (this.#isInDoubt(partition)) return noWatermark
    return this.withVotes(partition, this.vector(partition))
  }

  /** Raises a vector to the watermark that catch-ups for votes have adopted. */
  withVotes(partition: number, vector: WatermarkVector): WatermarkVector {
    if (!this.#vectors.has('votes', partition)) return vector
    return this.remember(joinWatermarks(vector, this.#vectors.get('votes', partition)))
  }

  /** Looks up a vector by the hash under which peers name it. Returns null if this node does not know it, or no longer does. */
  vectorNamed(name: string): WatermarkVector | null {
    return this.#vectors.named(name)
  }

  /** Whether the write has reached all replicas of the partition. */
  atOrBelow(partition: number, dot: Dot): boolean {
    return isAtOrBelow(this.vector(partition), dot)
  }

  /** Whether the version is dead, and has reached all replicas along with all that it supersedes. */
  collectable(partition: number, version: Version, nowMs: number): boolean {
    return isDead(version, nowMs) && coversVersion(this.vector(partition), version)
  }

  /**
   * The writes that this node's disk is known to reflect: its watermark, plus its own proofs,
   * prepared ones included. A peer's watermark exceeds the floor only if this node has lost data.
   */
  floor(partition: number): WatermarkVector {
    const proven = this.#proofs.ownFloor(partition)
    return [proven, this.keptFloor(partition)].reduce(joinWatermarks, this.vector(partition))
  }

  /** The part of the floor that dates from before the last membership change. */
  keptFloor(partition: number): WatermarkVector {
    return this.#vectors.get('floor', partition)
  }

  /** The floor that a damaged partition would have without the damage; null if it is undamaged. */
  doubt(partition: number): WatermarkVector | null {
    return this.#isInDoubt(partition) ? this.#vectors.get('doubt', partition) : null
  }

  /** Records that a session is equal so far. Call it before telling the peer. */
  prepareProof(partitions: readonly number[], peer: string, table: ReportTable): void {
    const pair = makePair(this.#options.selfId, peer)
    const changed = this.#proofs.prepared.note({ pair, table, partitions })
    for (const partition of changed) {
      if (this.#isInDoubt(partition)) {
        this.#raiseDoubt(partition, this.#proofs.ownFloorWithVoided(partition))
      }
      this.ofPeers.recheck(partition)
    }
  }

  /** Records that a session ended equal, with the rows of both sides on disk. */
  noteProof(partitions: readonly number[], peer: string, table: ReportTable): void {
    const { selfId, replicasOf, onInSync } = this.#options
    if (peer === selfId) return
    this.#recordProof({ pair: makePair(selfId, peer), table, partitions })
    for (const partition of partitions) {
      this.sessions.noteEqual(peer, partition)
      const isInSync = replicasOf(partition).every(
        (id) => id === selfId || this.sessions.isProvenWith(id, partition)
      )
      if (isInSync && this.#isReplica(partition)) onInSync(partition)
    }
    this.onProof()
  }

  /** Whether the partition is damaged, or has been behind at any time since the node started. */
  hasLostData(partition: number): boolean {
    return this.ofPeers.hasBeenBehind(partition) || this.#isInDoubt(partition)
  }

  /** Whether `hasLostData` may hold for any partition. */
  get hasLostAnyData(): boolean {
    return this.ofPeers.hasBeenAhead || this.#vectors.hasAny('doubt')
  }

  /**
   * Whether the partition has yet to be equal with some other replica, since the start and since any damage. After a loss
   * of data, one session is not enough, because that peer may have missed a write too.
   */
  hasUnprovenPartner(partition: number): boolean {
    const { replicasOf, selfId } = this.#options
    return replicasOf(partition).some(
      (id) => id !== selfId && !this.sessions.isProvenWith(id, partition)
    )
  }

  /** Records a relayed proof. For its own pairs, a node trusts only its disk. */
  hearProof(proof: PairProof): void {
    const isReadable = this.reports.missingArchives(proof.table).length === 0
    if (isReadable && !pairIncludes(proof.pair, this.#options.selfId)) this.#recordProof(proof)
  }

  /** The proofs to relay to a peer. It has the proofs of its own pairs. Only the first node of a pair sends its proof to another region. */
  proofsFor(peer: string, partition: number): Omit<PairProof, 'partitions'>[] {
    const { selfId, countedRegionOf } = this.#options
    const isNear = countedRegionOf(selfId) === countedRegionOf(peer)
    return this.#proofs
      .pairs(partition)
      .filter(({ a }) => isNear || a === selfId)
      .map((pair) => ({ pair, table: this.#proofs.recorded.tableOf(pair, partition) }))
      .filter(({ pair, table }) => table !== emptyTable && !pairIncludes(pair, peer))
  }

  /** Adopts the watermark that a peer had before a session, as far as the session proved `table`. */
  join(partition: number, vector: WatermarkVector, table: ReportTable): void {
    const proven = this.reports.vectorAt(table, partition)
    this.#raise(partition, meetWatermarks(this.remember(vector), proven))
  }

  /** Like `join`, after a catch-up that has covered only the consistent keys. */
  joinForVotes(partition: number, vector: WatermarkVector, table: ReportTable): void {
    const proven = meetWatermarks(this.remember(vector), this.reports.vectorAt(table, partition))
    if (descendsWatermark(this.vector(partition), proven)) return
    this.#vectors.set('votes', partition, this.withVotes(partition, proven))
  }

  /**
   * Like `join`, for the peer's floor. Without it, a new replica whose source has not yet concluded the latest watermark
   * would be behind.
   */
  joinFloor(partition: number, vector: WatermarkVector, table: ReportTable): void {
    if (this.#isInDoubt(partition)) return
    const proven = meetWatermarks(this.remember(vector), this.reports.vectorAt(table, partition))
    this.#vectors.set('floor', partition, joinWatermarks(this.keptFloor(partition), proven))
    this.ofPeers.recheck(partition)
  }

  /** Makes a peer's vector available to `vectorNamed`, and returns its shared instance. */
  remember(vector: WatermarkVector): WatermarkVector {
    return this.#vectors.intern(vector)
  }

  /**
   * Drops all proofs before a layout changes the ring, because an old proof may predate a row that a former replica hands
   * over. A partition that this node gives up loses its watermark too. Otherwise, if the node regained the partition, it
   * would take the rows that it has handed over for deleted ones.
   */
  endEpoch(isKept: (partition: number) => boolean): void {
    for (let partition = 0; partition < this.#options.partitions; partition++) {
      const floor = isKept(partition) ? this.floor(partition) : noWatermark
      this.#vectors.set('floor', partition, floor.size === 0 ? null : floor)
      if (isKept(partition)) continue
      mark('a replica that gives a partition up forgets its watermark')
      this.#vectors.set('watermark', partition, null)
      this.#vectors.set('doubt', partition, null)
      this.#vectors.set('votes', partition, null)
      this.sessions.forgetEqual(partition)
    }
    this.#proofs.dropAll()
    this.flush()
  }

  /**
   * Voids the watermark and own proofs of a damaged partition until it has been equal with every
   * other replica. Otherwise two nodes that lost the same row would agree that it was deleted, and
   * quarantine the third copy. One session is not enough: it may be between those two.
   */
  markDamaged(partition: number): void {
    // Without the ring, this node may not know all its peers. `reevaluate` marks the partition again once it does.
    if (this.#options.isRingUnknown()) this.#deferredDamage.add(partition)
    else this.#deferredDamage.delete(partition)
    // A sole replica has no peer that could end the doubt.
    if (this.#proofs.ownPairs(partition).length === 0) return
    this.#raiseDoubt(partition, this.floor(partition))
    this.sessions.voidRunning(partition)
    this.sessions.forgetEqual(partition)
    this.#proofs.voidOwn(partition)
    this.#vectors.set('watermark', partition, null)
    this.#vectors.set('floor', partition, null)
    assert(this.floor(partition).size === 0, 'a damaged partition has no floor')
  }

  /**
   * Notes a version that was merged outside a session. A replica that is behind cannot tell whether it was deleted. If
   * a session that has not seen it went on to its proof, the replica would confirm a resurrected version.
   */
  noteUnchecked(partition: number, dot: Dot): void {
    if (!this.ofPeers.isAheadAt(partition, dot)) return
    mark('an unchecked version voids the running sessions')
    this.sessions.voidRunning(partition)
  }

  /** Reconsiders the watermarks after a change of the ring. */
  reevaluate(): void {
    for (const partition of this.#deferredDamage) this.markDamaged(partition)
    for (const partition of this.ofPeers.partitionsAhead) this.ofPeers.recheck(partition)
    this.#concludeAlone()
  }

  /** Records a proof, and raises the watermarks that it completes. */
  #recordProof({ pair, table, partitions }: PairProof): void {
    const existing = partitions.filter((partition) => partition < this.#options.partitions)
    const changed = this.#proofs.recorded.note({ pair, table, partitions: existing })
    if (changed.length > 0) this.reports.learn(table)
    for (const partition of changed) {
      if (!this.#isReplica(partition)) continue
      this.#raise(partition, this.#proofs.provenBy(this.#proofs.pairs(partition), partition))
    }
  }

  /** Raises the watermarks of the partitions that have no other replica. They need no proofs, because every reported write is here. */
  #concludeAlone(): void {
    // A false watermark would collect unreplicated tombstones, and mark healthy peers as behind.
    if (this.#options.isRingUnknown() || this.#options.isChanging()) return
    const { selfId, partitions, replicasOf, onInSync } = this.#options
    for (let partition = 0; partition < partitions; partition++) {
      const replicas = replicasOf(partition)
      if (replicas.length !== 1 || replicas[0] !== selfId) continue
      onInSync(partition)
      this.#raise(partition, this.reports.vector(partition))
    }
  }

  /** Raises the watermark to the proven counters. While the partition is damaged, it raises the `doubt` vector instead. */
  #raise(partition: number, proven: WatermarkVector): void {
    if (this.#isInDoubt(partition) && this.#proofs.dropVoidedIfRenewed(partition)) {
      this.#vectors.set('doubt', partition, null)
    }
    const before = this.vector(partition)
    if (this.#isInDoubt(partition)) this.#raiseDoubt(partition, proven)
    else if (!descendsWatermark(before, proven)) {
      this.#vectors.set('watermark', partition, joinWatermarks(before, proven))
    }
    // The consistent keys need no watermark of their own once the common one has reached it.
    if (descendsWatermark(this.vector(partition), this.#vectors.get('votes', partition))) {
      this.#vectors.set('votes', partition, null)
    }
    this.ofPeers.recheck(partition)
  }

  #raiseDoubt(partition: number, proven: WatermarkVector): void {
    const before = this.#vectors.get('doubt', partition)
    this.#vectors.set('doubt', partition, joinWatermarks(before, proven))
  }

  #isInDoubt(partition: number): boolean {
    return this.#vectors.has('doubt', partition)
  }

  #isReplica(partition: number): boolean {
    return this.#options.replicasOf(partition).includes(this.#options.selfId)
  }
}

/** Records, in memory, what the sessions since the start have shown about each partition. */
class SessionEvidence {
  /** The peers that each partition has been equal with. */
  readonly #equalWith = new Map<number, Set<string>>()
  readonly #voidCount = new Map<number, number>()

  noteEqual(peer: string, partition: number): void {
    this.#equalWith.getOrInsertComputed(partition, () => new Set()).add(peer)
  }

  /** Forgets the finished sessions, because the rows that they compared may be gone. */
  forgetEqual(partition: number): void {
    this.#equalWith.delete(partition)
  }

  /** Whether a session with the peer has proven the partition since the start, and since any damage. */
  isProvenWith(peer: string, partition: number): boolean {
    return this.#equalWith.get(partition)?.has(peer) === true
  }

  /** Keeps the running sessions from proving the partition. */
  voidRunning(partition: number): void {
    increaseCount(this.#voidCount, partition)
  }

  /** The number of calls of `voidRunning`. A session during which it changes proves nothing. */
  voidCount(partition: number): number {
    return this.#voidCount.get(partition) ?? 0
  }
}
