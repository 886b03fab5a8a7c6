import { mark } from '../../core/coverage-marks.ts'
import type { KnownReports } from './known-reports.ts'
import { makePair, PairProofs, pairIncludes, type ReplicaPair } from './pair-proofs.ts'
import { emptyTable, type ReportTable } from './report-table.ts'
import {
  joinWatermarks,
  meetWatermarks,
  noWatermark,
  type WatermarkVector
} from './watermark-vector.ts'
import type { PartitionLists, WatermarksOptions } from './watermarks-options.ts'

type ReplicaProofsOptions = Pick<
  WatermarksOptions,
  'selfId' | 'replicasOf' | 'isChanging' | 'onChange'
>

/** The proofs between the replicas of each partition, and the counters that they add up to. */
export class ReplicaProofs {
  /** Proofs of sessions that ended equal. */
  readonly recorded: PairProofs
  /** Proofs that a peer may have recorded although this node never got its last answer. */
  readonly prepared: PairProofs
  /** This node's proofs from before it found damage. */
  readonly #voided: PairProofs
  readonly #options: ReplicaProofsOptions
  readonly #reports: KnownReports

  constructor(options: ReplicaProofsOptions, reports: KnownReports) {
    this.#options = options
    this.#reports = reports
    this.recorded = new PairProofs('proof', reports.archives, options.onChange)
    this.prepared = new PairProofs('prepared', reports.archives, options.onChange)
    this.#voided = new PairProofs('kept', reports.archives, options.onChange)
  }

  restore(tables: PartitionLists<ReportTable>): void {
    for (const proofs of [this.recorded, this.prepared, this.#voided]) proofs.restore(tables)
  }

  dropAll(): void {
    for (const proofs of [this.recorded, this.prepared, this.#voided]) proofs.dropAll()
  }

  pairs(partition: number): ReplicaPair[] {
    const replicas = this.#options.replicasOf(partition)
    return replicas.flatMap((one, i) => replicas.slice(i + 1).map((other) => makePair(one, other)))
  }

  ownPairs(partition: number): ReplicaPair[] {
    return this.pairs(partition).filter((pair) => pairIncludes(pair, this.#options.selfId))
  }

  /** The minimum that the pairs have proven, counting the proofs in `others` too. */
  provenBy(
    pairs: readonly ReplicaPair[],
    partition: number,
    ...others: PairProofs[]
  ): WatermarkVector {
    if (this.#options.isChanging()) {
      mark('no watermark rises during a change')
      return noWatermark
    }
    const vectors = pairs.map((pair) =>
      [this.recorded, ...others]
        .map((proofs) => this.#reports.vectorAt(proofs.tableOf(pair, partition), partition))
        .reduce(joinWatermarks)
    )
    return vectors.length === 0 ? noWatermark : vectors.reduce(meetWatermarks)
  }

  /** What this node has proven with all its peers, prepared proofs included. */
  ownFloor(partition: number): WatermarkVector {
    return this.provenBy(this.ownPairs(partition), partition, this.prepared)
  }

  /** Like `ownFloor`, as the peers see it: they combine proofs from before and after the damage. */
  ownFloorWithVoided(partition: number): WatermarkVector {
    return this.provenBy(this.ownPairs(partition), partition, this.prepared, this.#voided)
  }

  /** Sets this node's proofs aside, because the partition is damaged. */
  voidOwn(partition: number): void {
    for (const pair of this.ownPairs(partition)) {
      for (const proofs of [this.recorded, this.prepared]) {
        this.#voided.note({ pair, table: proofs.tableOf(pair, partition), partitions: [partition] })
        proofs.drop(pair, partition)
      }
    }
  }

  /** Drops the voided proofs if all have been renewed, and returns whether they have. */
  dropVoidedIfRenewed(partition: number): boolean {
    const own = this.ownPairs(partition)
    if (own.some((pair) => this.recorded.tableOf(pair, partition) === emptyTable)) return false
    for (const pair of own) this.#voided.drop(pair, partition)
    return true
  }
}
