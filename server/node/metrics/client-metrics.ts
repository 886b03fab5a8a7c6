import type { AtomicWrites } from '../../atomic/atomic-writes.ts'
import type { BallotCatchUps } from '../../paxos/catch-up/ballot-catch-ups.ts'
import type { CommandRouter } from '../../paxos/command-router.ts'
import type { Watches } from '../../watch/watches.ts'
import type { MetricTable } from './node-metrics.ts'

/** The metrics of atomic writes. */
export function atomicMetrics({ counters, resolver }: AtomicWrites): MetricTable {
  return {
    anneal_atomic_commits_total: ['Atomic writes that this node has committed', counters.commits],
    anneal_atomic_failed_checks_total: [
      'Atomic writes that this node has refused because a check did not hold',
      counters.unmet
    ],
    anneal_atomic_conflicts_total: [
      'Attempts of atomic writes that conflicted with another transaction. The node tries again before it answers 409',
      counters.conflicts
    ],
    anneal_atomic_abandoned_total: [
      'Transactions that this node has aborted or finished, because their coordinator had not done so within a second',
      resolver.abandoned
    ]
  }
}

/** The metrics of consistent buckets. */
export function consistentMetrics(commands: CommandRouter, catchUps: BallotCatchUps): MetricTable {
  const { counters } = commands.proposer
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

/** The metrics of watches. */
export function watchMetrics(watches: Watches): MetricTable {
  const { notifier } = watches.subscriptions
  return {
    anneal_watchers: [
      'Clients that watch a key or a prefix through this node',
      Object.entries(watches.counts),
      'kind'
    ],
    anneal_watch_subscribers: ['Nodes that follow the changes of this node', notifier.subscribers],
    anneal_watch_notices_total: [
      'Notices of changed keys that this node has sent',
      notifier.notices
    ]
  }
}
