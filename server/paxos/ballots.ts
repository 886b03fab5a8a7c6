import { assert } from '../../core/assert.ts'
import type { Log } from '../../core/ports.ts'
import type { BallotRow, BallotStore } from '../../storage/rows/ballot-store.ts'
import { checkedBallot } from '../../storage/versions/acceptance.ts'
import type { StartCountersOptions } from './start-counters.ts'
import { StartCounters } from './start-counters.ts'

interface BallotsOptions extends StartCountersOptions {
  readonly partitions: number
  readonly log: Log
  readonly store: BallotStore
  /** Whether this node knows of a consistent bucket. */
  readonly isInUse: () => boolean
}

/** No version has a lower ballot, so this low bound holds for every disk, and the first term has nothing to catch up with. */
export const firstBallot = 1

const missingRow: BallotRow = { promise: 0, lowBound: firstBallot, disk: 'unsound' }

/**
 * This replica's part in the consistent keys of each partition: its ballot row, and whether it votes. A change takes effect
 * at once, but a peer may learn of it only after `unsynced` has resolved. The rules are numbered as in docs/internals/consistent.md.
 */
export class Ballots {
  readonly starts: StartCounters
  /** Called when a partition may need a catch-up. */
  onChange: () => void = () => {}
  /** Called when a version of an earlier term is stored. `sender` is its holder, if that is known. */
  onOldVersion: (partition: number, ballot: number, sender: string | null) => void = () => {}
  readonly #options: BallotsOptions
  readonly #rows: Map<number, BallotRow>
  /** The partitions in which this replica votes. There are none after a start. */
  readonly #voting = new Set<number>()
  readonly #tenures: Uint32Array
  readonly #acceptedLosses = new Map<number, readonly string[]>()
  #isMarkedAsCopy = false

  constructor(options: BallotsOptions, stored: Awaited<ReturnType<BallotStore['load']>>) {
    this.#options = options
    this.#rows = stored.rows
    this.#tenures = new Uint32Array(options.partitions)
    const onOldDisk = () => {
      this.markCopied()
      options.onOldDisk()
    }
    const { selfId, random, store } = options
    this.starts = new StartCounters({ selfId, random, store, onOldDisk }, stored.starts)
  }

  get isInUse(): boolean {
    return this.#options.isInUse()
  }

  /** See `BallotStore.unsynced`. */
  get unsynced(): Promise<void> | null {
    return this.#options.store.unsynced
  }

  rowOf(partition: number): BallotRow {
    return this.#rows.get(partition) ?? missingRow
  }

  votes(partition: number): boolean {
    return this.#voting.has(partition)
  }

  /** Whether this disk has caught up on the partition's consistent keys at some time, and is not an old copy. */
  hasVoted(partition: number): boolean {
    return ['sound', 'damaged'].includes(this.rowOf(partition).disk)
  }

  /** A number that grows whenever this replica loses its vote in the partition. Work that began in an earlier tenure is void. */
  tenureIn(partition: number): number {
    return this.#tenures[partition] ?? 0
  }

  /** Whether no version of an earlier term can still turn up. */
  isSettled(partition: number): boolean {
    const { promise, lowBound } = this.rowOf(partition)
    return promise <= lowBound
  }

  /**
   * Names the state of a partition, or returns null while this replica does not vote or has not settled. A session may raise
   * the watermark only if the stamp is not null, and the same at its end as at its opening (rule 8). Both replicas then
   * have the same promise, because a low bound is set only after all replicas have promised it.
   */
  proofStampOf(partition: number): string | null {
    if (!this.isInUse) return ''
    if (!this.votes(partition) || !this.isSettled(partition)) return null
    return `${this.tenureIn(partition)} ${this.rowOf(partition).lowBound}`
  }

  /** Errors: DecodeError if the ballot is out of range. */
  raisePromise(partition: number, ballot: number): void {
    if (ballot > this.rowOf(partition).promise)
      this.#change(partition, { promise: checkedBallot(ballot) })
  }

  /** Call it after the rows that the bound describes are staged. */
  raiseLowBound(partition: number, ballot: number): void {
    const { promise, lowBound } = this.rowOf(partition)
    if (ballot <= lowBound) return
    assert(ballot <= promise, 'a replica has promised a ballot before it becomes the low bound')
    this.#change(partition, { lowBound: ballot })
  }

  /** Call it before a version from another node is staged (rule 7). */
  noteVersion(partition: number, ballot: number, sender: string | null): void {
    if (ballot < this.rowOf(partition).promise) this.onOldVersion(partition, ballot, sender)
    else this.raisePromise(partition, ballot)
  }

  beginVoting(partition: number): void {
    this.#voting.add(partition)
    this.#acceptedLosses.delete(partition)
    if (this.rowOf(partition).disk !== 'sound') this.#change(partition, { disk: 'sound' })
  }

  /** The partition may have lost rows. It does not vote until it has caught up, and its low bound no longer holds. */
  markDamaged(partition: number): void {
    const { disk, lowBound } = this.rowOf(partition)
    this.#stopVoting(partition)
    if (disk !== 'sound' && lowBound === firstBallot) return
    this.#change(partition, { disk: disk !== 'sound' ? disk : 'damaged', lowBound: firstBallot })
    if (this.starts.hasStarted) this.starts.raise()
  }

  /** The disk says nothing about the partition any more, because this node is no longer a replica. */
  markUnsound(partition: number): void {
    const { disk, lowBound } = this.rowOf(partition)
    this.#stopVoting(partition)
    this.#acceptedLosses.delete(partition)
    if (disk === 'unsound' && lowBound === firstBallot) return
    this.#change(partition, { disk: 'unsound', lowBound: firstBallot })
  }

  /**
   * The disk may be an old copy. Further evidence of that concerns the same start, so it only repeats the catch-ups. Otherwise
   * a node that starts late would block the partitions that the other copies have merged.
   */
  markCopied(): void {
    const { log, partitions } = this.#options
    const isNews = !this.#isMarkedAsCopy
    this.#isMarkedAsCopy = true
    if (isNews && this.isInUse && this.#rows.values().some(({ disk }) => disk !== 'unsound')) {
      log.warn(
        {},
        'the data directory may be an old copy; this node votes on consistent keys once it has caught up'
      )
    }
    for (let partition = 0; partition < partitions; partition++) {
      this.markDamaged(partition)
      if (isNews && this.rowOf(partition).disk === 'damaged')
        this.#change(partition, { disk: 'copy' })
    }
  }

  /** No replica has a better disk than this copy, so it counts once all replicas take part, like a damaged one (rule 14). */
  markRestored(partition: number): void {
    this.#change(partition, { disk: 'damaged' })
  }

  /** Lets this replica catch up with any disks, and without the absent nodes (rule 15). That holds until it votes or stops. */
  acceptLoss(partition: number, absent: readonly string[]): void {
    if (!this.votes(partition)) this.#acceptedLosses.set(partition, absent)
    this.onChange()
  }

  /** The absent nodes of `acceptLoss`, or null if no loss is accepted. */
  acceptedLossIn(partition: number): readonly string[] | null {
    return this.#acceptedLosses.get(partition) ?? null
  }

  #stopVoting(partition: number): void {
    this.#voting.delete(partition)
    this.#tenures[partition] = this.tenureIn(partition) + 1
    this.onChange()
  }

  #change(partition: number, change: Partial<BallotRow>): void {
    const row = { ...this.rowOf(partition), ...change }
    assert(row.promise >= this.rowOf(partition).promise, 'a promise is never withdrawn')
    this.#rows.set(partition, row)
    this.#options.store.writeRow(partition, row)
    if (!this.isSettled(partition)) this.onChange()
  }
}
