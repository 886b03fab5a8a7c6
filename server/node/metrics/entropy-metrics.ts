import type { Node } from '../node.ts'
import type { MetricEntry, MetricTable } from './node-metrics.ts'

export function entropyMetrics({ repair, cluster }: Node): MetricTable {
  const byPair = (help: string, field: 'backlog' | 'diverged' | 'converged'): MetricEntry => [
    help,
    () =>
      repair.entropy.byRegion.map(
        (totals) => [[cluster.self?.region ?? '', totals.region], totals[field]] as const
      ),
    'from_region',
    'to_region'
  ]
  return {
    anneal_entropy_backlog_rows: byPair('Copies of rows that are known to be missing', 'backlog'),
    anneal_entropy_diverged_rows_total: byPair('Copies of rows that went missing', 'diverged'),
    anneal_entropy_converged_rows_total: byPair('Missing copies that were delivered', 'converged')
  }
}
