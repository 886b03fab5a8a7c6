import { sumOf } from '../../../core/sum.ts'
import type { Node } from '../node.ts'
import type { MetricEntry, MetricTable } from './node-metrics.ts'

export function entropyMetrics({ repair, cluster }: Node): MetricTable {
  const byPair = (help: string, field: 'backlog' | 'diverged' | 'converged'): MetricEntry => {
    const values = new Map<string, number>()
    const read = () => {
      const accounts = repair.entropy.accounts()
      const pairs = Map.groupBy(accounts, (one) => `${one.region}\n${cluster.regionOf(one.node)}`)
      return [...pairs].map(([pair, group]) => {
        // The totals of a removed peer disappear, but a counter must not fall.
        const least = field === 'backlog' ? 0 : (values.get(pair) ?? 0)
        const value = Math.max(
          least,
          sumOf(group, (one) => one[field])
        )
        values.set(pair, value)
        return [pair.split('\n'), value] as const
      })
    }
    return [help, read, 'from_region', 'to_region']
  }
  return {
    anneal_entropy_backlog_rows: byPair('Copies of rows that are known to be missing', 'backlog'),
    anneal_entropy_diverged_rows_total: byPair('Copies of rows that went missing', 'diverged'),
    anneal_entropy_converged_rows_total: byPair('Missing copies that were delivered', 'converged')
  }
}
