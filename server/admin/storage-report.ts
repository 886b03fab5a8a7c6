import type { SpaceCounters } from '../../storage/leveldb/space-counters.ts'
import { compactionDebt, type WriteThrottle } from '../../storage/leveldb/write-throttle.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { ValueFiles } from '../../storage/values/value-files.ts'
import type { CompactionReport } from '../api/repair-api.ts'

interface StorageSources {
  readonly space: SpaceCounters
  readonly throttle: WriteThrottle
  readonly values: ValueFiles
  readonly store: Pick<Store, 'valueReads'>
}

/** Returns the storage figures that the status, the metrics and `/admin/compact` show. All come from counters. */
export function storageReport({
  space,
  throttle,
  values,
  store
}: StorageSources): CompactionReport['storage'] {
  const { stats, writtenBytes } = throttle
  const { addedBytes, movedBytes } = values.totals
  // Each batch is also written once, to the log and the value files.
  const rewrittenBytes = (stats?.writtenBytes ?? 0) + movedBytes
  const amplification = 1 + rewrittenBytes / Math.max(1, writtenBytes + addedBytes)
  return {
    liveBytes: Math.round(space.liveBytes),
    deadBytes: Math.round(space.deadBytes),
    compactionDebtBytes: stats === null ? 0 : compactionDebt(stats),
    writeAmplification: Number(amplification.toFixed(2)),
    fileLiveBytes: values.liveBytes,
    fileDeadBytes: values.deadBytes,
    valueCacheHits: store.valueReads.hits,
    valueCacheMisses: store.valueReads.misses
  }
}
