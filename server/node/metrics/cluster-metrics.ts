import { findById } from '../../../core/lists.ts'
import type { Clock } from '../../../core/ports.ts'
import type { Handover } from '../../../repair/membership/handover.ts'
import type { RepairService } from '../../../repair/schedule/repair-service.ts'
import type { Member } from '../../../ring/member.ts'
import type { ClusterClock } from '../../cluster/cluster-clock.ts'
import { type ClusterState, isPresent } from '../../cluster/cluster-state.ts'
import type { Health } from '../../health/health.ts'
import { ownSymptoms } from '../../health/slowness.ts'
import type { Peers } from '../../peers/peers.ts'
import type { RequestCounts } from '../../peers/traffic.ts'
import type { ReadCoordinator } from '../../quorum/read/read-coordinator.ts'
import { slowNodesSeenBy } from '../../status/collect/slow-nodes.ts'
import type { OverviewService } from '../../status/overview-service.ts'
import { findingKinds, healthStates, type Overview } from '../../status/schemas.ts'
import type { TlsEndpoint } from '../../tls/endpoint.ts'
import { endpointsOf, hasFailedReload, type NodeTls } from '../../tls/node-tls.ts'
import type { MetricEntry, MetricTable } from './node-metrics.ts'

/** Scrapes share a description of the cluster for this long, because it is expensive. */
const keepMs = 100

/**
 * The metrics of the cluster's health, as far as this node knows it. A scrape asks no peer, so an alert must take the
 * worst value of the nodes that reach the most members.
 */
export function clusterMetrics(overview: OverviewService, clock: ClusterClock): () => MetricTable {
  let latest: Overview
  let describedMs = -Infinity
  return () => {
    if (clock.monotonic() - describedMs > keepMs) {
      latest = overview.describeAlone()
      describedMs = clock.monotonic()
    }
    const { health, findings } = latest
    const problems = (kind: string) =>
      findings.filter((each) => each.kind === kind && each.severity === 'problem').length
    return {
      anneal_clock_offset_seconds: [
        "The wall clock of this machine minus the cluster's time",
        (clock.report.wallMs - clock.now()) / 1000
      ],
      anneal_clock_agreed: ["1 if this node knows the cluster's time", Number(clock.isAgreed)],
      anneal_cluster_health: [
        '1 for the health of the cluster, as far as this node knows it',
        healthStates.map((state) => [state, Number(health.state === state)]),
        'state'
      ],
      anneal_cluster_unavailable_ratio: [
        'Share of the keys that cannot reach the default quorum, or the quorum of a consistent key',
        [
          ['read', health.unreadable],
          ['write', health.unwritable]
        ],
        'operation'
      ],
      anneal_cluster_copies_missing: [
        'The highest number of replicas that are down in any partition',
        health.copiesMissing
      ],
      anneal_cluster_problems: [
        'Problems that this node knows of, as `anneal status` lists them',
        findingKinds.map((kind) => [kind, problems(kind)]),
        'kind'
      ]
    }
  }
}

const phases = ['settled', 'filling', 'joint', 'handover'] as const

/** The metrics of a change of the members. */
export function membershipMetrics(
  cluster: ClusterState,
  service: RepairService,
  handover: Handover
): MetricTable {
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

/** The metrics of the links to the peers. */
export function peerMetrics(
  cluster: ClusterState,
  peers: Peers,
  reads: ReadCoordinator
): MetricTable {
  // A joining node may have been started by mistake, and must not raise an alert.
  const members = cluster.others.filter(({ state }) => state !== 'joining')
  const { latency } = reads.reader
  // Samples with equal labels add up, so the peers of a region form one series.
  const byRegion = [...peers.traffic.byPeer].map(
    ([id, traffic]) => [cluster.regionOf(id), traffic] as const
  )
  const byCause = (name: keyof RequestCounts) =>
    byRegion.flatMap(([region, traffic]) =>
      [...traffic.byCause].map(([cause, counts]) => [[cause, region], counts[name]] as const)
    )
  const sent = (name: 'messages' | 'bytes') =>
    byRegion.map(([region, traffic]) => [region, traffic.sent[name]] as const)
  return {
    anneal_cluster_members: ['Members in the ring', cluster.ring.memberIds.length],
    anneal_peer_requests_in_flight: ['Unanswered requests to peers', peers.inFlight],
    anneal_peer_up: [
      '1 if this node sees the peer as up',
      members.map(({ id }) => [id, Number(peers.isUp(id))]),
      'peer'
    ],
    anneal_peer_round_trip_seconds: [
      'Smoothed round trip of heartbeats',
      members.map(({ id }) => [
        id,
        peers.isUp(id) ? peers.roundTripTo(id).smoothedMs / 1000 : null
      ]),
      'peer'
    ],
    anneal_peer_read_latency_seconds: [
      'Latency of recent reads from other replicas in this region',
      [50, 95, 99].map((p) => [String(p), latency.percentileMs(p / 100) / 1000]),
      'percentile'
    ],
    anneal_peer_requests_total: ['Requests to peers', byCause('requests'), 'cause', 'region'],
    anneal_peer_request_bytes_total: [
      'Bytes of requests to peers',
      byCause('requestBytes'),
      'cause',
      'region'
    ],
    anneal_peer_response_bytes_total: [
      'Bytes of responses from peers',
      byCause('responseBytes'),
      'cause',
      'region'
    ],
    anneal_peer_sent_messages_total: ['Messages sent to peers', sent('messages'), 'region'],
    anneal_peer_sent_bytes_total: ['Bytes of messages sent to peers', sent('bytes'), 'region']
  }
}

/** The metrics of slow nodes. A node also reports its slow peers, because a slow node may miss its own scrape. */
export function speedMetrics(
  selfId: string,
  health: Health,
  { load }: OverviewService
): MetricTable {
  // Samples with equal labels add up, so these only make the node's own series exist.
  const zeros = ownSymptoms.map((symptom) => [[selfId, symptom], 0] as const)
  const slow = slowNodesSeenBy(selfId, health).map(({ id, symptom }) => [[id, symptom], 1] as const)
  return {
    anneal_member_slow: [
      '1 if this node treats the member as slow',
      [...zeros, ...slow],
      'member',
      'symptom'
    ],
    anneal_http_shed_ratio: [
      'The share of the latest data requests that this node has shed; 0 unless it is overloaded',
      load.current.shedShare
    ],
    anneal_link_round_trip_seconds: [
      'The median of the round trips of this node to its peers',
      health.speed.linkMs / 1000
    ]
  }
}

/** The host of a member, or null if no other member runs there. */
export function sharedHostOf(members: readonly Member[], id: string): string | null {
  const host = findById(members, id)?.host
  const isSibling = (other: Member) => other.host === host && other.id !== id && isPresent(other)
  return host !== undefined && members.some(isSibling) ? host : null
}

/** The metrics of the certificates, and of the listeners that use them. */
export function tlsMetrics(tls: NodeTls, clock: Clock): MetricTable {
  const endpoints = endpointsOf(tls)
  const byListener = (help: string, read: (one: TlsEndpoint) => number | null): MetricEntry => [
    help,
    endpoints.map((one) => [one.options.listener, read(one)]),
    'listener'
  ]
  const secondsUntil = (ms: number | null) =>
    ms === null ? null : Math.floor((ms - clock.now()) / 1000)
  return {
    anneal_tls_certificate_expiry_seconds: byListener(
      'Time until the certificate in force, or a CA on its path, expires',
      ({ options }) => secondsUntil(options.files.path.expiry.endMs)
    ),
    anneal_tls_ca_expiry_seconds: byListener(
      'Time until a CA on the path of the certificate expires',
      ({ options }) => secondsUntil(options.files.path.caExpiry?.endMs ?? null)
    ),
    anneal_tls_reload_failed: [
      '1 if the TLS files on disk cannot be used, and earlier ones are in force',
      Number(hasFailedReload(tls))
    ],
    anneal_tls_plain_connections: byListener(
      'Open incoming connections without TLS',
      ({ openPlain }) => openPlain
    ),
    anneal_tls_connections_total: [
      'Incoming connections of listeners with TLS',
      endpoints.flatMap(({ options, counts }) =>
        Object.entries(counts).map(([outcome, n]) => [[options.listener, outcome], n] as const)
      ),
      'listener',
      'outcome'
    ]
  }
}
