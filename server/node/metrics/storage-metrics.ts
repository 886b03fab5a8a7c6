import type { DiskWatch } from '../../process/full-disk.ts'
import type { Node } from '../node.ts'
import type { MetricTable } from './node-metrics.ts'

export function storageMetrics({ store, repair, disk, isSalvaged, clock }: Node): MetricTable {
  const { scrubbed } = repair
  const salvagedSeconds = isSalvaged ? clock.now() / 1000 : 0
  return {
    anneal_storage_pending_bytes: ['Bytes waiting to be written', () => store.pendingBytes],
    anneal_storage_salvaged_timestamp_seconds: [
      'When the node salvaged its database; 0 if it did not',
      () => salvagedSeconds
    ],
    anneal_scrub_rows_total: ['Rows checked by the scrub', () => scrubbed.rows],
    anneal_scrub_damaged_leaves_total: ['Damaged leaves found by the scrub', () => scrubbed.leaves],
    anneal_scrub_rounds_total: ['Completed scrubs of all rows', () => scrubbed.rounds],
    ...(disk && diskMetrics(disk))
  }
}

function diskMetrics(disk: DiskWatch): MetricTable {
  return {
    anneal_disk_free_bytes: ['Free space on the data disk', () => disk.space?.freeBytes ?? NaN],
    anneal_disk_size_bytes: ['Size of the data disk', () => disk.space?.totalBytes ?? NaN],
    anneal_disk_free_min_bytes: [
      'Free space below which values are refused',
      () => disk.minFreeBytes ?? NaN
    ],
    anneal_disk_writes_refused: ['1 while values are refused', () => Number(disk.full !== null)],
    anneal_disk_deletes_refused: [
      '1 while deletes are refused too',
      () => Number(disk.refusal('delete') !== null)
    ]
  }
}
