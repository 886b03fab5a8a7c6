import { findById } from '../../../core/lists.ts'
import type { Member } from '../../../ring/member.ts'
import { isPresent } from '../../cluster/cluster-state.ts'
import type { RequestCounts } from '../../peers/traffic.ts'
import type { Node } from '../node.ts'
import type { MetricTable } from './node-metrics.ts'

export function peerMetrics({ cluster, peers, requests }: Node): MetricTable {
  // A joining node may have been started by mistake, and must not raise an alert.
  const members = cluster.others.filter(({ state }) => state !== 'joining')
  const { latency } = requests.reads.reader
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

/** The host of a member, or null if no other member runs there. */
export function sharedHostOf(members: readonly Member[], id: string): string | null {
  const host = findById(members, id)?.host
  const isSibling = (other: Member) => other.host === host && other.id !== id && isPresent(other)
  return host !== undefined && members.some(isSibling) ? host : null
}
