import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { notReady } from '../../core/errors.ts'
import { hash64 } from '../../core/hash.ts'
import { ballotAt, ballotMax, checkedBallot } from '../../storage/versions/acceptance.ts'
import type { ClusterClock } from './cluster-clock.ts'
import type { GossipedTable } from './table/gossiped-table.ts'
import type { EncodedRecord, RecordKind, Records } from './table/records.ts'

const wholeCluster = 'all'
/** A restored ballot may be this far ahead of a correct clock. */
const skewBallots = ballotAt(5000)
/** If the clock is behind the restored data, the node assumes that the lost history lasted at most a year. */
const lostBallots = ballotAt(365 * 24 * 3600 * 1000)

/** One record is the cluster's. The buckets share 256 others by a hash of their names. */
const eraKind: RecordKind<number> = {
  name: 'era',
  recordsMax: 257,
  encode: (era) => new ByteWriter().varint(era).finish(),
  decode: (bytes) => checkedBallot(new ByteReader(bytes).varint()),
  merge: Math.max
}

/**
 * A new era begins when the cluster knows that its data has gone back. That ends the terms of the proposers, and expires
 * the cursors of watches. An era is named by its first ballot. See docs/internals/consistent.md#restores.
 */
export class Eras {
  readonly #records: Records<number>
  readonly #clock: ClusterClock
  readonly #spread: (record: EncodedRecord) => Promise<unknown>
  readonly #startedMs: number

  constructor(
    table: GossipedTable,
    clock: ClusterClock,
    spread: (record: EncodedRecord) => Promise<unknown>
  ) {
    this.#records = table.register(eraKind)
    this.#clock = clock
    this.#spread = spread
    this.#startedMs = clock.monotonic()
  }

  /** The era of the whole cluster. It is 0 before the first restore. */
  get current(): number {
    return this.#records.get(wholeCluster) ?? 0
  }

  of(bucket: string): number {
    return Math.max(this.current, this.#records.get(slotOf(bucket)) ?? 0)
  }

  /** The least ballot of a new term. It follows the time, so revisions also grow across a restore that no node notices. */
  leastBallot(): number {
    return Math.max(this.current, ballotAt(this.#clock.now()))
  }

  /**
   * Begins an era in one bucket or in all, and resolves when the reachable nodes know of it. `restoredBallot` is the
   * highest ballot of the restored data.
   *
   * Errors: `not_ready` while this node does not know the cluster's time.
   */
  async begin(restoredBallot: number, bucket?: string): Promise<void> {
    this.checkTime()
    const isAhead = this.#isAhead(restoredBallot)
    const least = Math.max(this.leastBallot(), restoredBallot + (isAhead ? lostBallots : 0))
    const era = Math.min(Math.max(least, ...this.#records.values()) + 1, ballotMax)
    const key = bucket === undefined || isAhead ? wholeCluster : slotOf(bucket)
    await this.#spread(this.#records.put(key, era))
  }

  /** Errors: `not_ready` while this node does not know the cluster's time. */
  checkTime(): void {
    if (this.#clock.isAgreed) return
    const message =
      "this node does not know the cluster's time, which new revisions need: check the clocks, and retry"
    throw notReady(message)
  }

  /** Begins an era because this node has started on a lost or restored disk. The nodes and partitions of one restore share it. */
  noteLoss(restoredBallot: number): void {
    const clock = this.#clock
    // Without the time, the era is left to the other nodes. The bookmarks still expire the cursors of a restored cluster.
    if (!clock.isAgreed) return
    const atStart = ballotAt(clock.now() - (clock.monotonic() - this.#startedMs))
    if (this.current <= atStart || this.#isAhead(restoredBallot)) void this.begin(restoredBallot)
  }

  #isAhead(ballot: number): boolean {
    return ballot > this.leastBallot() + skewBallots
  }
}

function slotOf(bucket: string): string {
  return String(hash64(Buffer.from(bucket))[0])
}
