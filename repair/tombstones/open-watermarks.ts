import { DecodeError } from '../../core/errors.ts'
import type { Log, Timers } from '../../core/ports.ts'
import type {
  ListChange,
  StoredWatermarks,
  WatermarkStore
} from '../../storage/rows/watermark-store.ts'
import type { KnownReports } from './known-reports.ts'
import { memoize } from './memoize.ts'
import { statedList, vectorLists } from './partition-vectors.ts'
import { emptyTable, packTable, type ReportTable, unpackTable } from './report-table.ts'
import { decodeWatermark, type WatermarkVector } from './watermark-vector.ts'
import { Watermarks } from './watermarks.ts'
import type { WatermarkChange, WatermarksOptions } from './watermarks-options.ts'

interface OpenOptions extends Omit<WatermarksOptions, 'onChange' | 'flush'> {
  readonly store: WatermarkStore
  readonly timers: Timers
  readonly log: Log
  /** Called when the watermark of the partition has changed. */
  readonly onWatermark: (partition: number) => void
  /** Called when the table of reports has changed. */
  readonly onReports: (reports: KnownReports) => void
}

/**
 * Loads the watermarks and saves their changes once per tick. A crash may lose the latest changes;
 * the node then knows less, which is safe because collection flushes them first.
 */
export async function openWatermarks(options: OpenOptions): Promise<Watermarks> {
  const { store, timers, onWatermark, onReports } = options
  const { selfId, partitions, replicasOf, countedRegionOf, isRingUnknown, isChanging, onInSync } =
    options
  const pending: ('table' | ListChange)[] = []
  const save = () => {
    if (pending.includes('table')) store.saveTable(packTable(watermarks.reports.table))
    store.saveLists(pending.splice(0).filter((change) => change !== 'table'))
  }
  const onChange = (change: WatermarkChange) => {
    // An archive must reach the disk before any table or watermark that refers to it.
    if (change !== 'table' && 'archive' in change) return store.saveArchive(change.archive)
    if (pending.length === 0) timers.atEndOfTick(save)
    pending.push(change)
    if (change === 'table') onReports(watermarks.reports)
    else if (change.list === 'watermark') onWatermark(change.partition)
  }
  const watermarks = new Watermarks({
    selfId,
    partitions,
    replicasOf,
    countedRegionOf,
    isRingUnknown,
    isChanging,
    isLiving: options.isLiving,
    onInSync,
    onChange,
    flush: save
  })
  restore(watermarks, await store.load(), options.log)
  return watermarks
}

function restore(watermarks: Watermarks, stored: StoredWatermarks, log: Log): void {
  const lenient = <T>(decode: (bytes: Buffer) => T) =>
    memoize((bytes: Buffer) => {
      try {
        return decode(bytes)
      } catch (thrown) {
        if (!(thrown instanceof DecodeError)) throw thrown
        log.error({ reason: thrown.message }, 'ignoring an unreadable proof; repair will redo it')
        return null
      }
    })
  const [tableOf, vectorOf] = [lenient(unpackTable), lenient(decodeWatermark)]
  stored.archives.forEach(lenient((bytes) => watermarks.reports.archives.add(bytes)))
  const tables = new Map<string, Map<number, ReportTable>>()
  const vectors = new Map<string, Map<number, WatermarkVector>>()
  const reports = new Set([(stored.table && tableOf(stored.table)) ?? emptyTable])
  for (const { list, partition, content } of stored.entries) {
    if (list === statedList || vectorLists.some((name) => name === list)) {
      const vector = vectorOf(content)
      if (vector !== null) vectors.getOrInsertComputed(list, () => new Map()).set(partition, vector)
    } else {
      const table = tableOf(content)
      if (table === null || table.size === 0) continue
      tables.getOrInsertComputed(list, () => new Map()).set(partition, table)
      reports.add(table)
    }
  }
  watermarks.restore(tables, vectors)
  for (const table of reports) watermarks.reports.restore(table)
}
