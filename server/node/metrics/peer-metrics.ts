import type { Node } from '../node.ts'
import type { MetricTable } from './node-metrics.ts'

export function peerMetrics({ cluster, peers, requests }: Node): MetricTable {
  // A joining node may have been started by mistake, and must not raise an alert.
  const members = () => cluster.others.filter(({ state }) => state !== 'joining')
  const { latency } = requests.reads.reader
  return {
    anneal_cluster_members: ['Members in the ring', () => cluster.ring.memberIds.length],
    anneal_peer_requests_in_flight: ['Unanswered requests to peers', () => peers.inFlight],
    anneal_peer_up: [
      '1 if this node sees the peer as up',
      () => members().map(({ id }) => [id, Number(peers.isUp(id))]),
      'peer'
    ],
    anneal_peer_read_latency_seconds: [
      'Latency of recent reads from other replicas',
      () => [50, 95, 99].map((p) => [String(p), latency.percentileMs(p / 100) / 1000]),
      'percentile'
    ]
  }
}
