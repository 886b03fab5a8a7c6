import { ByteReader, ByteWriter, ownBytes } from '../../core/bytes.ts'
import { checkInput, DecodeError } from '../../core/errors.ts'
import { hash64 } from '../../core/hash.ts'
import { vectorEntriesMax } from '../../core/limits.ts'
import { sortedByKey } from '../../core/order.ts'
import { partitionsMax } from '../../ring/ring-position.ts'
import { type Incarnation, incarnationLength } from '../../storage/versions/version-vector.ts'
import type { IncarnationArchives } from './incarnation-archives.ts'
import { memoize } from './memoize.ts'
import { ended, nameOfContent } from './watermark-vector.ts'

/**
 * A member's statement that every write of an incarnation up to the counter `upTo` is in the rows
 * of some replica, or was superseded there.
 */
export interface IncarnationReport {
  /** The id of the member. The entry of an archive has `#` and the archive's level here, as on the wire. */
  readonly member: string
  readonly upTo: number
  /** Counters below `upTo` for the partitions in which hints still hold a write. */
  readonly lower: ReadonlyMap<number, number>
}

/** An immutable, state-based CRDT. A report stays true, so the greater counter wins. */
export type ReportTable = ReadonlyMap<Incarnation, IncarnationReport>

export const emptyTable: ReportTable = new Map()
export const lowerNowhere: ReadonlyMap<number, number> = new Map()

/** Returns the counter that the report states for the partition. */
export function reportedAt({ upTo, lower }: IncarnationReport, partition: number): number {
  return lower.get(partition) ?? upTo
}

/** Whether the report is final: the incarnation has ended and no hint holds its writes. */
export function isSettled({ upTo, lower }: IncarnationReport): boolean {
  return upTo === ended && lower.size === 0
}

/** Returns the name that an archive's entry has in place of a member. It encodes the level. */
export function archiveMemberAt(level: number): string {
  return `#${level}`
}

/** Returns the level of an archive's entry. An ordinary incarnation is at level 0. */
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
    const isKnown = ours === undefined ? archives.isArchivedIn(a, id) : includes(ours, theirs)
    if (isKnown) continue
    merged ??= new Map(a)
    merged.set(id, ours === undefined ? theirs : mergeReports(ours, theirs))
  }
  if (merged === null) return a
  for (const id of merged.keys()) if (archives.isArchivedIn(merged, id)) merged.delete(id)
  return merged
}

/** Whether merging `b` into `a` would change nothing. */
function includes(a: IncarnationReport, b: IncarnationReport): boolean {
  for (const [partition, counter] of a.lower) if (counter < reportedAt(b, partition)) return false
  return a.member <= b.member && a.upTo >= b.upTo
}

/** Takes the greater counter in each partition. If two members report on one incarnation, the lesser id wins on every node. */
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

/** A table in the two parts that gossip carries. */
interface EncodedTable {
  /** The reports that may still rise. */
  readonly live: Buffer
  /** The final reports. */
  readonly settled: Buffer
  /** The hash of `settled`. */
  readonly settledName: Buffer
}

/** The byte that says whether a live report has a counter, or its incarnation has ended. */
const reportFlags = { running: 0, ended: 1 } as const

/**
 * Encodes a table canonically, as described in tombstones.proto. The `settled` part rarely changes, so
 * gossip compares its hash first.
 */
export const encodeTable = memoize((table: ReportTable): EncodedTable => {
  const live = new ByteWriter()
  const entries = sortedByKey(table)
  for (const [id, { member, upTo, lower }] of entries.filter(([, report]) => !isSettled(report))) {
    live.latin1(id).string(member)
    if (upTo === ended) live.uint8(reportFlags.ended)
    else live.uint8(reportFlags.running).varint(upTo)
    live.varint(lower.size)
    for (const [partition, counter] of sortedByKey(lower)) live.varint(partition).varint(counter)
  }
  const writer = new ByteWriter()
  const final = entries.filter(([, report]) => isSettled(report))
  for (const [member, group] of sortedByKey(Map.groupBy(final, ([, report]) => report.member))) {
    writer.string(member).varint(group.length)
    for (const [id] of group) writer.latin1(id)
  }
  const settled = ownBytes(writer.finish())
  return { live: ownBytes(live.finish()), settled, settledName: ownBytes(hash64(settled)) }
})

/** Decodes the parts of `encodeTable`. Errors: DecodeError. */
export function decodeTable(parts: { live: Uint8Array; settled: Uint8Array }): ReportTable {
  const table = new Map<Incarnation, IncarnationReport>()
  const add = (id: Incarnation, report: IncarnationReport) => {
    checkInput(!table.has(id), 'report table lists an incarnation twice')
    checkInput(table.size < vectorEntriesMax, 'report table has too many entries')
    table.set(id, report)
  }
  const live = new ByteReader(parts.live)
  while (live.remaining > 0) add(live.latin1(incarnationLength), readLiveReport(live))
  const settled = new ByteReader(parts.settled)
  while (settled.remaining > 0) {
    const report = { member: settled.string(), upTo: ended, lower: lowerNowhere }
    for (let left = settled.varint(); left > 0; left--) {
      add(settled.latin1(incarnationLength), report)
    }
  }
  return table
}

function readLiveReport(reader: ByteReader): IncarnationReport {
  const member = reader.string()
  const flag = reader.uint8()
  if (flag > reportFlags.ended) throw new DecodeError(`report has unknown flags ${flag}`)
  const upTo = flag === reportFlags.ended ? ended : reader.varint()
  const lower = reader.list(() => {
    const partition = reader.varint()
    const counter = reader.varint()
    if (partition >= partitionsMax || counter >= upTo) {
      throw new DecodeError(`report has an invalid entry for partition ${partition}`)
    }
    return [partition, counter] as const
  })
  return { member, upTo, lower: lower.length === 0 ? lowerNowhere : new Map(lower) }
}

/** Encodes both parts together, for the disk and for anti-entropy sessions. */
export const packTable = memoize((table: ReportTable): Buffer => {
  const { live, settled } = encodeTable(table)
  return ownBytes(new ByteWriter().lengthPrefixed(live).lengthPrefixed(settled).finish())
})

/** Decodes the result of `packTable`. Errors: DecodeError unless the bytes are canonical. */
export function unpackTable(bytes: Uint8Array): ReportTable {
  const reader = new ByteReader(bytes)
  const table = decodeTable({ live: reader.lengthPrefixed(), settled: reader.lengthPrefixed() })
  checkInput(packTable(table).equals(bytes), 'report table is not canonical')
  return table
}

/** Returns the hash by which sessions refer to the table. */
export const nameOfTable = memoize((table: ReportTable): string => nameOfContent(packTable(table)))
