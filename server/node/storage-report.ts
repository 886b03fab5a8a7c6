import { compactionDebt } from '../../storage/leveldb/write-throttle.ts'
import type { Node } from './node.ts'
import type { NodeStorage } from './open-storage.ts'

/** The storage figures that the status, the metrics and `/admin/compact` show. All come from counters. */
export function storageReport({ space, throttle }: Pick<NodeStorage, 'space' | 'throttle'>) {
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

/** The body of `/admin/compact`. */
export function compactionReport(node: Node) {
  return { ...node.reclaim.requested, storage: storageReport(node) }
}
