import { mapById } from '../../../core/lists.ts'
import { increaseCount } from '../../../core/maps.ts'
import type { Clock } from '../../../core/ports.ts'
import type { SessionCounters } from '../../../repair/anti-entropy/session-outcome.ts'
import type { EntropyBudget } from '../../../repair/entropy-budget.ts'
import { hintsReport } from '../../../repair/hinted-handoff/hints-report.ts'
import type { Ingest } from '../../../repair/ingest/ingest.ts'
import type { Governor } from '../../../repair/pacing/governor.ts'
import type { RepairService } from '../../../repair/schedule/repair-service.ts'
import type { RepairPeer } from '../../../repair/schedule/scheduler.ts'
import type { PeerTotals } from '../../../repair/schedule/session-totals.ts'
import type { DroppedRows } from '../../../repair/tombstones/dropped-rows.ts'
import type { TombstoneCollector } from '../../../repair/tombstones/tombstone-collector.ts'
import type { KeyLog } from '../../../storage/merkle/key-log.ts'
import type { QuarantineStore } from '../../../storage/rows/quarantine-store.ts'
import { backgroundReport, pairStates, replicaPairsOf } from '../../admin/repair-report.ts'
import type { WatermarkReport } from '../../api/repair-api.ts'
import type { ClusterState } from '../../cluster/cluster-state.ts'
import { lackingIn } from '../../status/assess/replicas.ts'
import type { OverviewService } from '../../status/overview-service.ts'
import type { HintedHandoff } from '../open-hints.ts'
import type { MetricEntry, MetricTable } from './node-metrics.ts'

/** The metrics of the sessions of anti-entropy. */
export function sessionMetrics(service: RepairService, keyLog: KeyLog): MetricTable {
  const byPeer = (help: string, read: (totals: PeerTotals) => number): MetricEntry => [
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
    anneal_repair_rows_read_total: sum('Rows that this node has read for sessions', 'rowsRead'),
    anneal_repair_data_sent_bytes_total: sum('Bytes of rows sent', 'dataBytesSent'),
    anneal_repair_data_received_bytes_total: sum('Bytes of rows received', 'dataBytesReceived'),
    anneal_repair_index_bytes_total: sum('Bytes spent on finding differences', 'indexBytes'),
    anneal_repair_keys_compared_total: sum('Keys in the compared partitions', 'keysCompared'),
    anneal_repair_key_log_bytes: ['Size of the key log', keyLog.bytes],
    anneal_repair_key_log_limit_bytes: ['Limit of the key log', keyLog.bytesMax],
    anneal_repair_round_trips_total: sum('Answered anti-entropy requests', 'roundTrips'),
    anneal_repair_rows_refused_total: sum('Rows that either side refused for now', 'refused'),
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
    ]
  }
}

/** The metrics of when the partitions were last verified. */
export function ledgerMetrics(service: RepairService, clock: Clock): MetricTable {
  const oldestSeconds = ({ id, partitions }: RepairPeer): number | null => {
    if (partitions.length === 0) return null
    let oldest = 0
    for (const partition of partitions) {
      const { lastEqualMs } = service.ledger.entry(partition, id)
      const seconds = lastEqualMs === null ? Infinity : (clock.now() - lastEqualMs) / 1000
      oldest = Math.max(oldest, seconds)
    }
    return oldest
  }
  return {
    anneal_repair_oldest_equal_age_seconds: [
      'Longest time since a partition was verified equal with the peer; +Inf if one never was',
      service.peers.map((peer) => [peer.id, oldestSeconds(peer)]),
      'peer'
    ],
    anneal_repair_priority_partitions: [
      'Partitions to be compared ahead of schedule',
      service.peers.map(({ id, priority }) => [id, priority.length]),
      'peer'
    ]
  }
}

/** The metrics of the pace of background repair. */
export function governorMetrics(service: RepairService, governor: Governor): MetricTable {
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
      [['99', foregroundP99Ms === null ? null : foregroundP99Ms / 1000]],
      'percentile'
    ],
    anneal_event_loop_delay_seconds: [
      'Event-loop delay in the latest sample of the governor',
      eventLoopDelayMs / 1000
    ]
  }
}

/** The metrics of how far this node and its partners are behind. They show what the status says, as of the latest refresh. */
export function backlogMetrics(
  selfId: string,
  overviews: OverviewService,
  service: RepairService,
  clock: Clock
): MetricTable {
  const { overview, map } = overviews.describePartners()
  const partners = new Set([selfId, ...service.partners])
  const nodes = mapById(overview.nodes.filter(({ id }) => partners.has(id)))
  const byMember = (help: string, field: 'rows' | 'partitions' | 'etaSeconds'): MetricEntry => [
    help,
    [...nodes.values()].map(({ id, behind }) => [id, behind[field]]),
    'member'
  ]
  const isLacking = lackingIn(map)
  // The partitions of hints are not known, so none of their target's partitions counts as equal.
  const mayLack = (id: string, partition: number) => {
    const { behind, state } = nodes.get(id) ?? {}
    const isUnplaced = behind?.partitions === null || state === 'down'
    return isLacking(id, partition) || (isUnplaced && (behind?.rows ?? 0) > 0)
  }
  const byState = new Map(pairStates.map((state) => [state, 0]))
  for (const { peer, entry, state } of replicaPairsOf(service, clock.now())) {
    const isDisputed =
      state === 'equal' && [selfId, peer].some((id) => mayLack(id, entry.partition))
    increaseCount(byState, isDisputed ? 'differs' : state)
  }
  return {
    anneal_entropy_backlog_rows: byMember('Rows that the member is known to lack', 'rows'),
    anneal_repair_differing_partitions: byMember(
      'Partitions in which the member is known to differ',
      'partitions'
    ),
    anneal_repair_catch_up_seconds: byMember('Time until the member has caught up', 'etaSeconds'),
    anneal_repair_partitions: ['Pairs of a partition and a peer', byState, 'state']
  }
}

/** The metrics of how fast copies go missing and arrive, for each pair of regions. */
export function entropyMetrics(entropy: EntropyBudget, cluster: ClusterState): () => MetricTable {
  const counterOf = (help: string, field: 'diverged' | 'converged') => {
    /** The highest total of each account. That of a removed member stays, because a counter must not fall. */
    const highest = new Map<string, [regions: string[], total: number]>()
    return (): MetricEntry => {
      for (const { node, region, [field]: total } of entropy.accounts()) {
        const regions = [region, cluster.regionOf(node)]
        const account = JSON.stringify([node, ...regions])
        highest.set(account, [regions, Math.max(total, highest.get(account)?.[1] ?? 0)])
      }
      // Samples with equal labels add up.
      return [help, [...highest.values()], 'from_region', 'to_region']
    }
  }
  const diverged = counterOf('Copies of rows that went missing', 'diverged')
  const converged = counterOf('Missing copies that were delivered', 'converged')
  return () => ({
    anneal_entropy_diverged_rows_total: diverged(),
    anneal_entropy_converged_rows_total: converged()
  })
}

/** The metrics of hinted handoff. */
export function hintMetrics({ store, delivery }: HintedHandoff): MetricTable {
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

/** The metrics of the collection of tombstones and of dropped buckets. */
export function tombstoneMetrics(
  { counts, counters, overdueMs }: TombstoneCollector,
  droppedRows: DroppedRows,
  cluster: ClusterState
): MetricTable {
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
    anneal_tombstones_overdue_seconds: [
      'Age of the oldest tombstone beyond its grace period; absent while it is unknown',
      [[[], overdueMs === null ? null : overdueMs / 1000]]
    ],
    anneal_tombstones_collected_total: ['Tombstones collected', counts.collected],
    anneal_values_expired_total: ['Expired values dropped', counters.expired],
    anneal_collection_rows_read_total: ['Rows read by collection', counters.visited],
    anneal_dropped_rows_deleted_total: ['Rows of dropped buckets deleted', droppedRows.deleted],
    anneal_bucket_records: [
      'Buckets that were ever dropped or had properties',
      cluster.buckets.size
    ]
  }
}

/** The metrics of the guard against deleted versions that come back. */
export function ingestMetrics(ingest: Ingest, quarantine: QuarantineStore): MetricTable {
  return {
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

/** The metrics of what keeps the watermarks from rising. */
export function watermarkMetrics(report: WatermarkReport): MetricTable {
  return {
    anneal_watermark_partitions_unproven: [
      'Partitions in which a pair of replicas has no proof',
      report.unproven
    ],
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
