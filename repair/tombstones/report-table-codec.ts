import { ByteReader, ByteWriter, ownBytes } from '../../core/bytes.ts'
import { checkInput, DecodeError } from '../../core/errors.ts'
import { hash64 } from '../../core/hash.ts'
import { vectorEntriesMax } from '../../core/limits.ts'
import { sortedByKey } from '../../core/order.ts'
import { partitionsMax } from '../../ring/ring-position.ts'
import { type Incarnation, incarnationLength } from '../../storage/versions/version-vector.ts'
import { memoize } from './memoize.ts'
import {
  type IncarnationReport,
  isSettled,
  lowerNowhere,
  type ReportTable
} from './report-table.ts'
import { ended, nameOfContent } from './watermark-vector.ts'

/**
 * Encodes a table canonically, as described in peer.proto. The `settled` part rarely changes, so
 * gossip compares its hash first.
 */
export const encodeTable = memoize((table: ReportTable) => {
  const live = new ByteWriter()
  const entries = sortedByKey(table)
  for (const [id, { member, upTo, lower }] of entries.filter(([, report]) => !isSettled(report))) {
    live.latin1(id).string(member)
    if (upTo === ended) live.uint8(1)
    else live.uint8(0).varint(upTo)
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

/** Errors: DecodeError. */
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
    for (let left = settled.varint(); left > 0; left--)
      add(settled.latin1(incarnationLength), report)
  }
  return table
}

function readLiveReport(reader: ByteReader): IncarnationReport {
  const member = reader.string()
  const flag = reader.uint8()
  if (flag > 1) throw new DecodeError(`report has unknown flags ${flag}`)
  const upTo = flag === 1 ? ended : reader.varint()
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

/** Errors: DecodeError unless the bytes are canonical. */
export function unpackTable(bytes: Uint8Array): ReportTable {
  const reader = new ByteReader(bytes)
  const table = decodeTable({ live: reader.lengthPrefixed(), settled: reader.lengthPrefixed() })
  checkInput(packTable(table).equals(bytes), 'report table is not canonical')
  return table
}

export const nameOfTable = memoize((table: ReportTable) => nameOfContent(packTable(table)))
