import { compareBytes } from '../../core/bytes.ts'
import { AnnealError, DecodeError, notReady } from '../../core/errors.ts'
import { inlineValueBytesMax, mebi } from '../../core/limits.ts'
import { batches, sumOf } from '../../core/lists.ts'
import type { KeyLog } from '../../storage/merkle/key-log.ts'
import { type LeafCandidates, lookUpCandidates } from '../../storage/merkle/leaf-listing.ts'
import type { MerkleTrees } from '../../storage/merkle/merkle-trees.ts'
import type { TreeKeeper } from '../../storage/merkle/tree-keeper.ts'
import { unlessDamaged } from '../../storage/rows/damage.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { lacksValues } from '../../storage/rows/row-codec.ts'
import { rowUncached, wholeRowUncached } from '../../storage/rows/row-loader.ts'
import type { ScannedRow } from '../../storage/rows/row-reader.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { Generations } from '../../storage/rows/stored-bucket.ts'
import { typeOf } from '../../storage/rows/stored-bucket.ts'
import { encodeObject, isPlainObject, valueBytesOf } from '../../storage/versions/object-codec.ts'
import { hasDot, type Version, type Versions } from '../../storage/versions/version.ts'
import { type Dot, includesDot } from '../../storage/versions/version-vector.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'
import type { Ingest, PendingOutcome } from '../ingest/ingest.ts'
import type { PartitionStanding, Standings } from '../standings.ts'
import type { SessionFacts, WatermarkFacts } from '../tombstones/watermark-facts.ts'
import { rowBytes } from './column-codec.ts'
import { presentVersions } from './leaf-content.ts'
import type {
  AbsenceRule,
  ComparedLeaf,
  FactOffer,
  PartitionSnapshot,
  RowSlice,
  RowToShip,
  SessionScope,
  ShippedRow,
  SliceRequest
} from './session-ports.ts'

export interface AntiEntropyReplicaOptions {
  readonly store: Store
  readonly trees: MerkleTrees
  readonly keeper: Pick<TreeKeeper, 'isReady' | 'verifyInSteps' | 'listAll'>
  readonly keyLog: KeyLog
  readonly local: {
    takeBytes(row: ShippedRow, sender: string, isWanted: () => boolean): PendingOutcome
    kindOfIngest(key: ObjectKey, object: Uint8Array): WriteKind
  }
  readonly ingest: Ingest
  readonly generations: Generations
  readonly isDropping: () => boolean
  readonly facts: WatermarkFacts
  readonly ballots: { proofStampOf(partition: number): string | null }
  readonly standings: Pick<Standings, 'standingOf' | 'may'>
  /** Returns the error for writes of this kind, or null if the node accepts them. */
  readonly writesRefused: (kind: WriteKind) => AnnealError | null
  /** Ends a wait if the disk is full. A session that waited for space would keep the peer's partitions locked. */
  readonly disk: { unlessFull(written: Promise<void>): Promise<void> }
  /** The minimum time for which tombstones are kept. */
  readonly graceMs: number
  readonly scope: SessionScope
}

/** The local replica, as the initiator and the responder of a session use it. A rejected promise ends the session. */
export type SessionReplica = Pick<AntiEntropyReplica, keyof AntiEntropyReplica>

/** A page should take a single scan, because each scan waits for several ticks of a busy event loop. */
const scannedRowsMax = 1024
/** Above this many unwritten bytes, ingest waits for the disk. */
const pendingBytesMax = 8 * mebi
/** Each wait lasts at most a second. A longer stall ends the session, so that the peer's partitions are unlocked. */
const waitsForRoomMax = 30

/** Gives an anti-entropy session access to this node's trees, rows and proofs. A damaged row counts as missing, so that the peer's copy repairs it. */
export class AntiEntropyReplica {
  readonly partitionCount: number
  readonly graceMs: number
  readonly facts: SessionFacts
  readonly scope: SessionScope
  readonly #options: AntiEntropyReplicaOptions
  /** The result of `Ballots.proofStampOf` when each partition was last opened. Its lock admits one session at a time. */
  readonly #proofStamps = new Map<number, string | null>()
  /** The end of each partition's key log at that time. */
  readonly #logOffsets = new Map<number, number>()
  /** The average size of the rows in the latest slice. */
  #rowBytes = inlineValueBytesMax

  constructor(options: AntiEntropyReplicaOptions) {
    this.#options = options
    this.partitionCount = options.trees.partitions
    this.graceMs = options.graceMs
    this.facts = options.facts
    this.scope = options.scope
  }

  /** Copies the trees. An entry is null if the tree is not loaded or the node does not replicate the partition. */
  async snapshots(partitions: readonly number[]): Promise<readonly (PartitionSnapshot | null)[]> {
    const { standings, keeper, trees } = this.#options
    return partitions.map((partition) => {
      if (!standings.may('store', partition) || !keeper.isReady(partition)) return null
      return this.scope === 'consistentKeys'
        ? trees.consistentSnapshot(partition)
        : trees.snapshot(partition)
    })
  }

  standingOf(partition: number): PartitionStanding {
    return this.#options.standings.standingOf(partition)
  }

  /** Recomputes a tree from the rows, for `full` mode, and returns their number. It awaits `giveWay` between its steps. */
  async verify(partition: number, giveWay: () => Promise<void>): Promise<number> {
    return (await this.#options.keeper.verifyInSteps(partition, giveWay)).rows
  }

  /** Lists the leaves in the given order, without corrupt rows. */
  async list(partition: number, leaves: readonly number[]): Promise<readonly ComparedLeaf[]> {
    const listings = await this.#options.keeper.listAll(partition, leaves)
    return listings.map(({ leaf, entries }) => this.#inScope({ partition, leaf, entries }))
  }

  /** Like `list`, but reads only the rows of the candidates, and gives each leaf its remainder. */
  async lookUp(leaves: readonly LeafCandidates[]): Promise<readonly ComparedLeaf[]> {
    const { store, trees } = this.#options
    return (await lookUpCandidates(store, trees, leaves)).map((listing) => this.#inScope(listing))
  }

  /** With eight partitions, the leaves of consistent keys have other rows too. */
  #inScope(listing: ComparedLeaf): ComparedLeaf {
    if (this.scope === 'allKeys') return listing
    const entries = listing.entries.filter(({ key }) => typeOf(key) === 'consistent')
    return { ...listing, entries }
  }

  get hasKeyLog(): boolean {
    return this.#options.keyLog.bytesMax > 0
  }

  /** See `DroppedRows.isDropping`. */
  get isDropping(): boolean {
    return this.#options.isDropping()
  }

  /** See `KeyLog.keysSince`. */
  loggedKeys(...request: Parameters<KeyLog['keysSince']>): Promise<ObjectKey[][]> {
    return this.#options.keyLog.keysSince(...request)
  }

  /**
   * Tells the key log that its keys in the partitions are equal on the peer. It keeps the keys that were logged since `offers`. A
   * difference that the session has left alone is among them, because it was still being written after the snapshots.
   */
  noteEqual(peer: string, partitions: readonly number[]): void {
    for (const partition of partitions)
      this.#options.keyLog.noteProof(partition, peer, this.#logOffsets.get(partition) ?? 0)
  }

  entryDigest(key: ObjectKey, objectHash: Uint8Array): Uint8Array {
    return this.#options.trees.entryDigest(key.row, objectHash)
  }

  /** Returns the current versions of a key if its row is in memory, as after a recent write. Otherwise it returns none. */
  held(key: ObjectKey): Versions {
    const { store } = this.#options
    if (!store.isLoaded(key)) return []
    return unlessDamaged(() => store.read(key)?.versions) ?? []
  }

  /** Reads rows in the given order. If a wanted version was superseded, its row is read whole. A missing or corrupt row is null. */
  async readRows(wanted: readonly RowToShip[]): Promise<readonly (ShippedRow | null)[]> {
    const { store } = this.#options
    const read = async ({ key, dots }: RowToShip) =>
      store.withRows(key, wholeRowUncached, () => this.#readRow(key, dots))
    return store.withManyRows(keysOf(wanted), 'transfer', () => Promise.all(wanted.map(read)))
  }

  /** Reads rows in key order, without collectable versions. */
  async slice(request: SliceRequest): Promise<RowSlice> {
    const { store, trees } = this.#options
    const { partition, leafFrom, leafTo, bytesMax, absence } = request
    const range = trees.rangeOf(partition, leafFrom, leafTo)
    const rows: ShippedRow[] = []
    let bytes = 0
    let from = request.from ?? range.from
    while (compareBytes(from, range.to) < 0) {
      // The next request would have to read any surplus again.
      const limit =
        Math.ceil((bytesMax - bytes) / Math.min(this.#rowBytes, inlineValueBytesMax)) + 16
      const found = await store.scan({ from, to: range.to }, Math.min(limit, scannedRowsMax))
      const wanted = found.rows.filter(({ key }) => !this.isDropped(key))
      const [fitting = []] = batches(wanted, bytesMax - bytes, wholeBytesOf)
      // The large values are read together. Otherwise each of them would wait for the disk by itself.
      const present = async (scanned: ScannedRow) =>
        lacksValues(scanned.row)
          ? this.#loadPresent(partition, scanned.key, absence)
          : this.#present(partition, scanned, absence)
      rows.push(...(await Promise.all(fitting.map(present))).filter((row) => row !== null))
      bytes = sumOf(rows, ({ key, object }) => key.row.length + object.length)
      if (rows.length > 0) this.#rowBytes = bytes / rows.length
      const next = wanted[fitting.length]?.key.row ?? found.next
      if (next === null || bytes >= bytesMax) return { rows, next }
      from = next
    }
    return { rows, next: null }
  }

  /** Whether the row belongs to an earlier generation of its bucket. It then counts as absent. */
  isDropped({ bucket }: ObjectKey): boolean {
    return this.#options.generations.isDropped(bucket)
  }

  /**
   * Ingests rows from the peer. Resolves when they are staged; they are durable after `sync`. The outcome of a row that
   * needs a peer check is a promise. Nothing is written once `isWanted` returns false.
   */
  async receive(
    rows: readonly ShippedRow[],
    peer: string,
    isWanted: () => boolean,
    catchesUp: boolean
  ): Promise<readonly PendingOutcome[]> {
    const { store, keyLog, writesRefused } = this.#options
    const refusal = writesRefused('value')
    if (refusal !== null && writesRefused('delete') !== null) throw refusal
    if (store.throttle?.isSlowing || store.pendingBytes > pendingBytesMax)
      await this.#awaitDisk(rows)
    const outcomes: PendingOutcome[] = []
    const take = (row: ShippedRow, index: number) => {
      if (!isWanted()) throw notReady('the anti-entropy session was ended')
      if (!store.hasRoom) return
      const fits = refusal === null || this.#isDelete(row) || (catchesUp && this.#fitsReserve(row))
      // Fails the whole request, so that the peer stops sending values until the disk has room.
      if (!fits) throw refusal
      const outcome = this.#take(row, peer, isWanted)
      // A peer check may fail while other rows are still being loaded. The caller sees that later.
      if (outcome instanceof Promise) outcome.catch(() => {})
      outcomes[index] = outcome
    }
    const load = async ([index, row]: [number, ShippedRow]) =>
      store.withRows(row.key, rowUncached, () => take(row, index))
    if (rows[0]?.isStreamed) {
      await store.withAbsentRows(rows, (row, index) => keyLog.omit(() => take(row, index)))
    }
    const isLeft = ([index]: [number, ShippedRow]) => outcomes[index] === undefined
    // Rows that find no room wait for the disk. A refusal would make the session ship their partition again.
    for (let left = [...rows.entries()].filter(isLeft), waits = 0; ; waits++) {
      for (const some of batches(left, store.rowsAtOnce)) {
        const keys = keysOf(some.map(([, row]) => row))
        const taken = await store.withManyRows(keys, 'transfer', () =>
          Promise.allSettled(some.map(load))
        )
        const failed = taken.find((one) => one.status === 'rejected')
        if (failed === undefined) continue
        await Promise.allSettled(outcomes)
        throw failed.reason
      }
      left = left.filter(isLeft)
      if (left.length === 0) return outcomes
      if (waits >= waitsForRoomMax) store.checkRoom()
      await this.#awaitDisk(left.map(([, row]) => row))
    }
  }

  async #awaitDisk(rows: readonly ShippedRow[]): Promise<void> {
    const { store } = this.#options
    if (store.throttle?.isSlowing) await store.throttle.yieldToClients(sumOf(rows, rowBytes))
    if (store.pendingBytes > pendingBytesMax || !store.hasRoom)
      await this.#options.disk.unlessFull(store.written())
  }

  /** Moves versions to the quarantine, after the peer has done the same. */
  quarantine(key: ObjectKey, dots: readonly Dot[]): Promise<void> {
    return this.#options.disk.unlessFull(this.#options.ingest.quarantine(key, dots))
  }

  /** Resolves when all staged writes are on disk. */
  sync(): Promise<void> {
    return this.#options.disk.unlessFull(this.#options.store.written())
  }

  /**
   * Returns this node's facts about the partitions. Call it before taking their snapshots: corruption that is found
   * after this call prevents the proof.
   */
  offers(partitions: readonly number[], peer: string): readonly FactOffer[] {
    const { ballots, facts, keyLog } = this.#options
    for (const partition of partitions) {
      this.#proofStamps.set(partition, ballots.proofStampOf(partition))
      this.#logOffsets.set(partition, keyLog.endOf(partition))
    }
    return facts.offers(partitions, peer)
  }

  /** Returns the partitions whose ballots have not been settled all the time since `offers`. They must not be proven. */
  unsettled(partitions: readonly number[]): readonly number[] {
    return partitions.filter((partition) => {
      const stamp = this.#options.ballots.proofStampOf(partition)
      return stamp === null || stamp !== this.#proofStamps.get(partition)
    })
  }

  /** Whether the row is a delete, which a nearly full disk accepts. Malformed rows pass, and `#take` refuses them. */
  #isDelete({ key, object }: ShippedRow): boolean {
    try {
      return this.#options.local.kindOfIngest(key, object) === 'delete'
    } catch {
      return true
    }
  }

  /** The reserve of a nearly full disk is for the last differences of a filled replica, not for a whole partition. */
  #fitsReserve({ key }: ShippedRow): boolean {
    const { trees, writesRefused } = this.#options
    return (
      this.standingOf(trees.leafOf(key).partition) !== 'unfilled' && writesRefused('move') === null
    )
  }

  #take(row: ShippedRow, peer: string, isWanted: () => boolean): PendingOutcome {
    try {
      return this.#options.local.takeBytes(row, peer, isWanted)
    } catch (thrown) {
      // A refused row does not fail the other rows.
      if (
        thrown instanceof DecodeError ||
        (thrown instanceof AnnealError && thrown.code !== 'internal')
      )
        return { kind: 'refused', reason: thrown.message }
      throw thrown
    }
  }

  /** Returns null if there is nothing to ship. */
  #readRow(key: ObjectKey, dots: readonly Dot[]): ShippedRow | null {
    const { store } = this.#options
    return unlessDamaged(() => {
      const row = store.read(key)
      if (row === null || this.isDropped(key)) return null
      // The versions of a hot key may be superseded each time between the listing and this read.
      const isOutdated = dots.some((dot) => !hasDot(row.versions, dot))
      if (isOutdated) return { key, object: store.wholeObject(key, row) }
      const isWanted = ({ dot }: Version) => includesDot(dots, dot)
      return this.#ship(key, row.versions.filter(isWanted))
    })
  }

  /** Like `#present`, but reads the row again, because a write may delete the large values that the scan saw. */
  async #loadPresent(partition: number, key: ObjectKey, rule: AbsenceRule) {
    const { store } = this.#options
    return store.withRows(key, wholeRowUncached, () =>
      this.#present(partition, { key, row: unlessDamaged(() => store.read(key)) }, rule)
    )
  }

  /** Returns the row without its collectable versions, or null if there is nothing to ship. */
  #present(partition: number, { key, row }: ScannedRow, rule: AbsenceRule): ShippedRow | null {
    const { store } = this.#options
    if (row === null) return null
    if (isPlainObject(row.objectBytes)) return { key, object: row.objectBytes }
    const versions = presentVersions(this.facts, partition, row.versions, rule)
    return unlessDamaged(() =>
      versions === row.versions
        ? { key, object: store.wholeObject(key, row) }
        : this.#ship(key, versions)
    )
  }

  #ship(key: ObjectKey, versions: Versions): ShippedRow | null {
    if (versions.length === 0) return null
    return { key, object: encodeObject(this.#options.store.withValues(key, versions), 'whole') }
  }
}

function keysOf(rows: readonly { readonly key: ObjectKey }[]): ObjectKey[] {
  return rows.map(({ key }) => key)
}

/** The size of a scanned row together with its large values. */
function wholeBytesOf({ key, row }: ScannedRow): number {
  if (row === null) return 0
  return (
    key.row.length + row.objectBytes.length + (lacksValues(row) ? valueBytesOf(row.versions) : 0)
  )
}
