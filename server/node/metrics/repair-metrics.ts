import type { SessionCounters } from '../../../repair/anti-entropy/session-outcome.ts'
import type { RepairPeer } from '../../../repair/schedule/scheduler.ts'
import type { PeerTotals } from '../../../repair/schedule/session-totals.ts'
import type { Node } from '../node.ts'
import { backgroundReport, summarizePairs } from '../repair-report.ts'
import type { MetricEntry, MetricTable } from './node-metrics.ts'

export function sessionMetrics({ repair: { service, requestFailures } }: Node): MetricTable {
  const byPeer = (help: string, read: (totals: PeerTotals) => number | null): MetricEntry => [
    help,
    [...service.totals.byPeer].map(([peer, totals]) => [peer, read(totals)]),
    'peer'
  ]
  const sum = (help: string, field: keyof SessionCounters) =>
    byPeer(help, ({ counters }) => counters[field])
  return {
    anneal_repair_differences_total: sum('Keys found to differ', 'differences'),
    anneal_repair_rows_sent_total: sum('Rows sent', 'rowsSent'),
    anneal_repair_rows_received_total: sum('Rows received', 'rowsReceived'),
    anneal_repair_data_sent_bytes_total: sum('Bytes of rows sent', 'dataBytesSent'),
    anneal_repair_data_received_bytes_total: sum('Bytes of rows received', 'dataBytesReceived'),
    anneal_repair_index_bytes_total: sum('Bytes spent on finding differences', 'indexBytes'),
    anneal_repair_keys_compared_total: sum('Keys in the compared partitions', 'keysCompared'),
    anneal_repair_leaves_compared_total: sum('Differing leaves listed', 'leavesCompared'),
    anneal_repair_round_trips_total: sum('Answered anti-entropy requests', 'roundTrips'),
    anneal_repair_snapshot_mismatches_total: sum('Partitions restarted in a session', 'restarts'),
    anneal_repair_rows_refused_total: sum('Rows that either side refused for now', 'refused'),
    anneal_repair_versions_quarantined_total: sum('Resurrected versions found', 'quarantined'),
    anneal_repair_divergence_ratio: byPeer(
      'Fraction of the keys that differed in the last session',
      ({ divergence }) => divergence
    ),
    anneal_repair_sessions_answered_total: byPeer(
      'Finished anti-entropy sessions that the peer initiated',
      ({ answered }) => answered
    ),
    anneal_repair_sessions_total: [
      'Finished anti-entropy sessions that this node initiated',
      [...service.totals.byPeer].flatMap(([peer, { ends }]) =>
        Object.entries(ends).map(([outcome, count]) => [[peer, outcome], count] as const)
      ),
      'peer',
      'outcome'
    ],
    anneal_repair_sessions_in_flight: [
      'Running anti-entropy sessions that this node initiated',
      service.outgoing.inFlight.length
    ],
    anneal_repair_request_failures_total: ['Failed requests', requestFailures, 'reason']
  }
}

export function ledgerMetrics({ repair: { service }, clock }: Node): MetricTable {
  const oldestSeconds = ({ id, partitions }: RepairPeer) =>
    partitions.reduce<number | null>((oldest, partition) => {
      const equalMs = service.ledger.entry(partition, id).lastEqualMs ?? -Infinity
      return Math.max(oldest ?? 0, (clock.now() - equalMs) / 1000)
    }, null)
  return {
    anneal_repair_oldest_equal_age_seconds: [
      'Longest time since a partition was verified equal with the peer; +Inf if one never was',
      service.peers.map((peer) => [peer.id, oldestSeconds(peer)]),
      'peer'
    ],
    anneal_repair_partitions: [
      'Pairs of a partition and a peer',
      Object.entries(summarizePairs(service, clock.now()).byState),
      'state'
    ],
    anneal_repair_priority_partitions: [
      'Partitions to be compared ahead of schedule',
      service.peers.map(({ id, priority }) => [id, priority.length]),
      'peer'
    ]
  }
}

export function governorMetrics({ repair: { service, governor } }: Node): MetricTable {
  const { state, eventLoopDelayMs, foregroundP99Ms } = backgroundReport(service, governor)
  const { all, acrossRegions } = governor.budget.takenBytes

  return {
    anneal_repair_pace: [
      '1 for the current state of background repair',
      ['running', 'slowed', 'paused'].map((one) => [one, Number(one === state)]),
      'state'
    ],
    anneal_repair_rate_bytes_per_second: ['Current rate limit', governor.pace.bytesPerSecond],
    anneal_repair_paced_bytes_total: [
      'Bytes that the governor granted to repair and hints',
      Object.entries({ all, across_regions: acrossRegions }),
      'scope'
    ],
    anneal_foreground_latency_seconds: [
      'Latency of single-key requests in the last second; absent if there were too few',
      [['99', foregroundP99Ms && foregroundP99Ms / 1000]],
      'percentile'
    ],
    anneal_event_loop_delay_seconds: [
      'Event-loop delay in the latest sample of the governor',
      eventLoopDelayMs / 1000
    ]
  }
}
