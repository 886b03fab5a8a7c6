import type { Node } from '../node.ts'
import { watermarkReport } from '../watermark-report.ts'
import type { MetricTable } from './node-metrics.ts'

export function tombstoneMetrics({
  cluster,
  repair: { tombstoneCollector, droppedRows },
  replica
}: Node): MetricTable {
  const { counts, counters } = tombstoneCollector
  const { ingest, quarantine } = replica
  return {
    anneal_tombstones: ['Keys that hold a tombstone', counts.held],
    anneal_tombstones_waiting: [
      'Tombstones that cannot be collected yet',
      [
        ['grace', counts.waitingForGrace],
        ['not_proven', counts.notProven]
      ],
      'reason'
    ],
    anneal_tombstones_collected_total: ['Tombstones collected', counts.collected],
    anneal_values_expired_total: ['Expired values dropped', counters.expired],
    anneal_collection_rows_read_total: ['Rows read by collection', counters.visited],
    anneal_dropped_rows_deleted_total: ['Rows of dropped buckets deleted', droppedRows.deleted],
    anneal_bucket_records: [
      'Buckets that were ever dropped or had properties',
      cluster.buckets.size
    ],
    anneal_quarantined_versions: ['Versions in quarantine', quarantine.count],
    anneal_quarantined_bytes: ['Size of the versions in quarantine', quarantine.bytes],
    anneal_resurrection_alarms_total: ['Resurrected versions', ingest.counters.resurrections],
    anneal_ingest_peer_checks_total: ['Peer checks started', ingest.counters.peerChecks],
    anneal_ingest_recovered_total: ['Lost versions recovered', ingest.counters.regained],
    anneal_ingest_refused_total: [
      'Incoming objects refused because a peer check could not reach all replicas',
      ingest.counters.refused
    ]
  }
}

export function watermarkMetrics(node: Node): MetricTable {
  const report = watermarkReport(node)
  return {
    anneal_watermark_partitions_unproven: [
      'Partitions in which a pair of replicas has no proof',
      report.unproven
    ],
    anneal_watermark_partitions_lagging: [
      'Partitions with writes above the watermark',
      report.lagging
    ],
    anneal_watermark_lag_seconds: ['Longest lag of a watermark', report.oldestSeconds ?? 0],
    anneal_watermark_members_unreported: [
      'Members that have never sent a report',
      report.membersUnreported.length
    ],
    anneal_watermark_partitions_behind: [
      'Partitions for which this node serves no reads until it is repaired',
      report.behind
    ]
  }
}
