import type { Node } from '../node.ts'
import type { MetricTable } from './node-metrics.ts'

const phases = ['settled', 'filling', 'joint', 'handover'] as const

export function membershipMetrics({ cluster, repair: { service, handover } }: Node): MetricTable {
  return {
    anneal_membership_layout: [
      'The number of the newest layout',
      cluster.newestLayout?.number ?? 0
    ],
    anneal_membership_phase: [
      '1 for the phase of the membership change',
      phases.map((phase) => [phase, Number(cluster.ring.phase === phase)]),
      'phase'
    ],
    anneal_membership_partitions_waiting: [
      'Partitions that this node has yet to fill, to catch up in, or to hand over',
      service.membershipCatchUps.waiting.length + handover.leftovers.length
    ],
    anneal_membership_rows_moved_total: [
      'Rows received for membership changes',
      service.membershipCatchUps.rowsReceived
    ],
    anneal_membership_rows_handed_over_total: [
      'Rows deleted here because this node is not their replica',
      handover.rowsDeleted
    ]
  }
}
