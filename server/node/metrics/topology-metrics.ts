import type { Node } from '../node.ts'
import type { MetricTable } from './node-metrics.ts'

const phases = ['settled', 'filling', 'joint', 'handover'] as const

export function topologyMetrics({ cluster, repair: { service, handover } }: Node): MetricTable {
  return {
    anneal_topology_layout: [
      'The number of the newest layout',
      () => cluster.metadata.layouts.at(-1)?.number ?? 0
    ],
    anneal_topology_phase: [
      '1 for the phase of the change of the members',
      () => phases.map((phase) => [phase, Number(cluster.ring.phase === phase)]),
      'phase'
    ],
    anneal_topology_partitions_waiting: [
      'Partitions that this node has yet to fill, to catch up in, or to hand over',
      () => service.catchUp.waiting.length + handover.leftovers.length
    ],
    anneal_topology_rows_moved_total: [
      'Rows received for changes of the members',
      () => service.catchUp.rowsReceived
    ],
    anneal_topology_rows_handed_over_total: [
      'Rows deleted here because this node is not their replica',
      () => handover.rowsDeleted
    ]
  }
}
