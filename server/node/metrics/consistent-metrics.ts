import type { Node } from '../node.ts'
import type { MetricTable } from './node-metrics.ts'

export function consistentMetrics({ requests: { commands }, repair }: Node): MetricTable {
  const { counters } = commands.proposer
  const { catchUps } = repair.ballots
  return {
    anneal_consistent_takeovers_total: [
      'Terms that this node began as a proposer',
      counters.takeovers
    ],
    anneal_consistent_rounds_total: ['Rounds that this node proposed', counters.rounds],
    anneal_consistent_commands_total: ['Commands in the rounds of this node', counters.commands],
    anneal_consistent_unknown_outcomes_total: [
      'Commands of clients that ended with an unknown outcome',
      commands.unknownOutcomes
    ],
    anneal_consistent_partitions_abstaining: [
      'Partitions in which this replica does not vote',
      catchUps.report?.abstentions.length ?? 0
    ],
    anneal_consistent_partitions_unsettled: [
      'Partitions whose watermark waits for the replicas to catch up',
      catchUps.report?.unsettled ?? 0
    ]
  }
}
