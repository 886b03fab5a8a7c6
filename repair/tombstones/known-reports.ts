import { vectorEntriesMax } from '../../core/limits.ts'
import type { Version } from '../../storage/versions/version.ts'
import { type Incarnation, incarnationOf } from '../../storage/versions/version-vector.ts'
import type { IncarnationArchives } from './incarnation-archives.ts'
import { memoize } from './memoize.ts'
import {
  archiveLevelOf,
  emptyTable,
  type IncarnationReport,
  mergeTables,
  type ReportTable,
  reportedAt
} from './report-table.ts'
import { ended, makeWatermark, type WatermarkVector } from './watermark-vector.ts'

/** This node's report table. Invariant: the node holds every archive in it completely. */
export class KnownReports {
  readonly archives: IncarnationArchives
  /** Incarnations that tombstones mention and no report does. `Reporter` ends them. */
  readonly orphans = new Set<Incarnation>()
  readonly #onChange: () => void
  #table = emptyTable
  readonly #vectorsOf = memoize((table: ReportTable) => ({
    lowered: new Set([...table.values()].flatMap(({ lower }) => [...lower.keys()])),
    vectors: new Map<number, WatermarkVector>()
  }))

  readonly #coverersOf = memoize((table: ReportTable) =>
    memoize((other: ReportTable) => mergeTables(other, table, this.archives) === other)
  )

  constructor(archives: IncarnationArchives, onChange: () => void) {
    this.archives = archives
    this.#onChange = onChange
  }

  get table(): ReportTable {
    return this.#table
  }

  /** Whether `other` has every report of this table. */
  isCoveredBy(other: ReportTable): boolean {
    return this.#coverersOf(this.#table)(other)
  }

  /** The reported counter of an incarnation, or null if there is no report. */
  upTo(id: Incarnation): number | null {
    return this.archives.isArchivedIn(this.#table, id) ? ended : (this.#table.get(id)?.upTo ?? null)
  }

  /** Whether a report says that a hint holds a write of the partition. */
  hasHintsIn(partition: number): boolean {
    return this.#vectorsOf(this.#table).lowered.has(partition)
  }

  /** Merges reports into the table, except archives that this node has yet to fetch. */
  learn(reports: ReportTable): void {
    const before = this.#table
    this.restore(reports)
    if (this.#table !== before) this.#onChange()
  }

  /** Like `learn`, for reports that are on disk already. */
  restore(reports: ReportTable): void {
    const usable = [...reports].filter((entry) => this.missingArchives([entry]).length === 0)
    this.#table = mergeTables(this.#table, new Map(usable), this.archives)
    if (this.#table.size <= vectorEntriesMax) return
    // Peers reject larger tables. An omitted report only delays collection.
    const entries = [...this.#table].sort(([, a], [, b]) => archiveLevelOf(b) - archiveLevelOf(a))
    this.#table = new Map(entries.slice(0, vectorEntriesMax))
  }

  missingArchives(reports: Iterable<[Incarnation, IncarnationReport]>): Incarnation[] {
    return [...reports].flatMap(([id, report]) => {
      const level = archiveLevelOf(report)
      return level > 0 ? this.archives.missing(id, level) : []
    })
  }

  noteOrphans({ dot, causalContext }: Pick<Version, 'dot' | 'causalContext'>): void {
    const actors = [dot.actor, ...causalContext.keys()]
    for (const id of actors.map(incarnationOf)) {
      if (this.upTo(id) === null && this.orphans.size < orphansMax) this.orphans.add(id)
    }
  }

  /** The reported counters of a partition. */
  vector(partition: number): WatermarkVector {
    return this.vectorAt(this.#table, partition)
  }

  /** A table's counters for one partition. Partitions without hints share one vector. */
  vectorAt(table: ReportTable, partition: number): WatermarkVector {
    const { lowered, vectors } = this.#vectorsOf(table)
    const key = lowered.has(partition) ? partition : -1
    return vectors.getOrInsertComputed(key, () => {
      const counters = [...table].map(([id, report]) => [id, reportedAt(report, key)] as const)
      const positive = counters.filter(([, counter]) => counter > 0)
      return makeWatermark(positive, this.archives)
    })
  }
}

const orphansMax = 4096
