import type { ListChange } from '../../storage/rows/watermark-store.ts'
import type { IncarnationArchives } from './incarnation-archives.ts'
import { memoize } from './memoize.ts'
import { emptyTable, mergeTables, type ReportTable } from './report-table.ts'
import { packTable } from './report-table-codec.ts'
import type { PartitionLists } from './watermarks-options.ts'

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
export class PairProofs {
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

  /** `emptyTable` if the pair has no proof. */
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
    return partitions.filter((partition) => {
      const before = tables.get(partition) ?? emptyTable
      const after = mergeWith(before)
      if (after === before) return false
      this.#lists.set(list, tables.set(partition, after))
      this.#save({ list, partition, content: packTable(after) })
      return true
    })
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
    for (const [list, tables] of lists)
      if (list.startsWith(this.#kind)) this.#lists.set(list, tables)
  }

  #listOf({ a, b }: ReplicaPair): string {
    return `${this.#kind} ${a} ${b}`
  }
}
