import { mark } from '../../core/coverage-marks.ts'
import type { ListChange } from '../../storage/rows/watermark-store.ts'
import type { IncarnationArchives } from './incarnation-archives.ts'
import type { KnownReports } from './known-reports.ts'
import { memoize } from './memoize.ts'
import { emptyTable, mergeTables, packTable, type ReportTable } from './report-table.ts'
import {
  joinWatermarks,
  meetWatermarks,
  noWatermark,
  type WatermarkVector
} from './watermark-vector.ts'
import type { PartitionLists, WatermarksOptions } from './watermarks-options.ts'

/** Two replicas of a partition, the lesser id first. */
export interface ReplicaPair {
  readonly a: string
  readonly b: string
}

export function makePair(one: string, other: string): ReplicaPair {
  return one < other ? { a: one, b: other } : { a: other, b: one }
}

export function pairIncludes({ a, b }: ReplicaPair, member: string): boolean {
  return a === member || b === member
}

/** States that a pair was equal in these partitions, up to the table's counters. */
export interface PairProof {
  readonly pair: ReplicaPair
  readonly table: ReportTable
  readonly partitions: readonly number[]
}

/** The proven table of each pair and partition. A later proof merges with the earlier one. */
class PairProofs {
  readonly #lists = new Map<string, Map<number, ReportTable>>()
  readonly #kind: string
  readonly #archives: IncarnationArchives
  readonly #save: (change: ListChange) => void

  /** `kind` is the prefix of the list names on disk. */
  constructor(kind: string, archives: IncarnationArchives, save: (change: ListChange) => void) {
    this.#kind = kind
    this.#archives = archives
    this.#save = save
  }

  /** Returns the table that the pair has proven, or `emptyTable` if it has no proof. */
  tableOf(pair: ReplicaPair, partition: number): ReportTable {
    return this.#lists.get(this.#listOf(pair))?.get(partition) ?? emptyTable
  }

  /** Merges a proof and returns the partitions that it changed. */
  note({ pair, table, partitions }: PairProof): number[] {
    const list = this.#listOf(pair)
    const tables = this.#lists.get(list) ?? new Map<number, ReportTable>()
    const mergeWith = memoize((before: ReportTable) => {
      const isNewer = mergeTables(before, table, this.#archives) !== before
      // This order usually returns `table` itself, which the partitions then share.
      return isNewer ? mergeTables(table, before, this.#archives) : before
    })
    const changed: number[] = []
    for (const partition of partitions) {
      const before = tables.get(partition) ?? emptyTable
      const after = mergeWith(before)
      if (after === before) continue
      this.#lists.set(list, tables.set(partition, after))
      this.#save({ list, partition, content: packTable(after) })
      changed.push(partition)
    }
    return changed
  }

  drop(pair: ReplicaPair, partition: number): void {
    const list = this.#listOf(pair)
    if (this.#lists.get(list)?.delete(partition)) this.#save({ list, partition, content: null })
  }

  dropAll(): void {
    for (const [list, tables] of this.#lists) {
      for (const partition of tables.keys()) this.#save({ list, partition, content: null })
    }
    this.#lists.clear()
  }

  /** Loads the stored lists of this kind. */
  restore(lists: PartitionLists<ReportTable>): void {
    for (const [list, tables] of lists) {
      if (list.startsWith(this.#kind)) this.#lists.set(list, tables)
    }
  }

  #listOf({ a, b }: ReplicaPair): string {
    return `${this.#kind} ${a} ${b}`
  }
}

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

  /** All pairs of the partition's replicas. */
  pairs(partition: number): ReplicaPair[] {
    const replicas = this.#options.replicasOf(partition)
    return replicas.flatMap((one, i) => replicas.slice(i + 1).map((other) => makePair(one, other)))
  }

  /** The pairs that include this node. */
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
