import { hintsReport } from '../../../repair/hinted-handoff/hints-report.ts'
import type { Node } from '../node.ts'
import type { MetricTable } from './node-metrics.ts'

export function hintMetrics({ handoff: { store, delivery } }: Node): MetricTable {
  const { delivered, expired, overdue, failures } = delivery.counters
  const backlog = (field: 'count' | 'bytes' | 'oldestSeconds') =>
    hintsReport(store).map((hints) => [hints.target, hints[field]] as const)
  return {
    anneal_hints: ['Hints waiting on this node', backlog('count'), 'target'],
    anneal_hints_bytes: ['Size of the waiting hints', backlog('bytes'), 'target'],
    anneal_hints_oldest_age_seconds: ['Age of the oldest hint', backlog('oldestSeconds'), 'target'],
    anneal_hints_stored_total: ['Hints stored', store.counters.stored],
    anneal_hints_overflowed_total: ['Hints over the size limit', store.counters.overflowed],
    anneal_hints_damaged_total: ['Hints found unreadable', store.counters.damaged],
    anneal_hints_delivered_total: ['Hints delivered', delivered],
    anneal_hints_expired_total: ['Hints over the age limit', expired],
    anneal_hints_overdue: [
      'Expired hints that have not reached a majority of the replicas yet',
      overdue
    ],
    anneal_hints_delivery_failures_total: ['Failed attempts to deliver a hint', failures, 'reason']
  }
}
