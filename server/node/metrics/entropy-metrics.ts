import { sumOf } from '../../../core/lists.ts'
import type { Node } from '../node.ts'
import type { MetricEntry, MetricTable } from './node-metrics.ts'

export function entropyMetrics({ repair, cluster }: Node): () => MetricTable {
  const values = new Map<string, number>()
  const byPair = (help: string, field: 'backlog' | 'diverged' | 'converged'): MetricEntry => {
    const accounts = repair.entropy.accounts()
    const pairs = Map.groupBy(accounts, (one) => `${one.region}\n${cluster.regionOf(one.node)}`)
    const samples = [...pairs].map(([pair, group]) => {
      // The totals of a removed peer disappear, but a counter must not fall.
      const least = field === 'backlog' ? 0 : (values.get(field + pair) ?? 0)
      const value = Math.max(
        least,
        sumOf(group, (one) => one[field])
      )
      values.set(field + pair, value)
      return [pair.split('\n'), value] as const
    })
    return [help, samples, 'from_region', 'to_region']
  }
  return () => ({
    anneal_entropy_backlog_rows: byPair('Copies of rows that are known to be missing', 'backlog'),
    anneal_entropy_diverged_rows_total: byPair('Copies of rows that went missing', 'diverged'),
    anneal_entropy_converged_rows_total: byPair('Missing copies that were delivered', 'converged')
  })
}
