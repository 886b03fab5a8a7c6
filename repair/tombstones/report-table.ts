import type { Incarnation } from '../../storage/versions/version-vector.ts'
import type { IncarnationArchives } from './incarnation-archives.ts'
import { ended } from './watermark-vector.ts'

/**
 * A member's statement that every write of an incarnation up to the counter `upTo` is in the rows
 * of some replica, or was superseded there.
 */
export interface IncarnationReport {
  /** A node id. For an archive, `#` and its level. */
  readonly member: string
  readonly upTo: number
  /** Counters below `upTo` for the partitions in which hints still hold a write. */
  readonly lower: ReadonlyMap<number, number>
}

/** An immutable, state-based CRDT. A report stays true, so the greater counter wins. */
export type ReportTable = ReadonlyMap<Incarnation, IncarnationReport>

export const emptyTable: ReportTable = new Map()
export const lowerNowhere: ReadonlyMap<number, number> = new Map()

export function reportedAt({ upTo, lower }: IncarnationReport, partition: number): number {
  return lower.get(partition) ?? upTo
}

/** Whether the report is final: the incarnation has ended and no hint holds its writes. */
export function isSettled({ upTo, lower }: IncarnationReport): boolean {
  return upTo === ended && lower.size === 0
}

/** 0 if the entry is not an archive. */
export function archiveLevelOf({ member }: IncarnationReport): number {
  return /^#\d$/.test(member) ? Number(member.slice(1)) : 0
}

/** Merges two tables and drops archived entries. Returns `a` itself if `b` adds nothing. */
export function mergeTables(
  a: ReportTable,
  b: ReportTable,
  archives: IncarnationArchives
): ReportTable {
  let merged: Map<Incarnation, IncarnationReport> | null = null
  for (const [id, theirs] of b) {
    const ours = a.get(id)
    if (ours === undefined ? archives.isArchivedIn(a, id) : includes(ours, theirs)) continue
    merged ??= new Map(a)
    merged.set(id, ours === undefined ? theirs : mergeReports(ours, theirs))
  }
  if (merged === null) return a
  for (const id of merged.keys()) if (archives.isArchivedIn(merged, id)) merged.delete(id)
  return merged
}

function includes(a: IncarnationReport, b: IncarnationReport): boolean {
  for (const [partition, counter] of a.lower) if (counter < reportedAt(b, partition)) return false
  return a.member <= b.member && a.upTo >= b.upTo
}

function mergeReports(a: IncarnationReport, b: IncarnationReport): IncarnationReport {
  const upTo = Math.max(a.upTo, b.upTo)
  const lower = new Map<number, number>()
  for (const partition of [...a.lower.keys(), ...b.lower.keys()]) {
    const counter = Math.max(reportedAt(a, partition), reportedAt(b, partition))
    if (counter < upTo) lower.set(partition, counter)
  }
  const { member } = a.member < b.member ? a : b
  return { member, upTo, lower }
}
