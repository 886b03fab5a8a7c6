import type { SpaceCounters } from '../../storage/leveldb/space-counters.ts'
import { compactionDebt, type WriteThrottle } from '../../storage/leveldb/write-throttle.ts'
import type { CompactionReport } from '../api/repair-api.ts'

interface StorageSources {
  readonly space: SpaceCounters
  readonly throttle: WriteThrottle
}

/** Returns the storage figures that the status, the metrics and `/admin/compact` show. All come from counters. */
export function storageReport({ space, throttle }: StorageSources): CompactionReport['storage'] {
  const { stats, writtenBytes } = throttle
  // Each batch is also written to the log once.
  const amplification = 1 + (stats?.writtenBytes ?? 0) / Math.max(1, writtenBytes)
  return {
    liveBytes: Math.round(space.liveBytes),
    deadBytes: Math.round(space.deadBytes),
    compactionDebtBytes: stats === null ? 0 : compactionDebt(stats),
    writeAmplification: Number(amplification.toFixed(2))
  }
}
