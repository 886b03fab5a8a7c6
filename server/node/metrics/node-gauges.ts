import type { Node } from '../node.ts'
import type { NodeMetrics } from './node-metrics.ts'

/** Values that are read from the parts of a node when somebody scrapes. */
export function describeGauges(
  metrics: NodeMetrics,
  { store, peers, cluster, disk, requests }: Node
): void {
  metrics.gauge(
    'anneal_storage_pending_bytes',
    'Bytes that wait to be written to the database',
    () => store.pendingBytes
  )
  metrics.gauge(
    'anneal_peer_requests_in_flight',
    'Requests to peers that wait for a response',
    () => peers.inFlight
  )
  metrics.gauge(
    'anneal_cluster_members',
    'Members in the ring',
    () => cluster.ring.memberIds.length
  )
  // One that waits outside the ring may have been started by mistake, and is nobody to raise an alarm for.
  metrics.labelledGauge('anneal_peer_up', 'Whether this node sees the peer up', 'peer', () =>
    cluster.others.flatMap(({ id, state }) =>
      state === 'joining' ? [] : [[id, peers.isUp(id) ? 1 : 0] as const]
    )
  )
  metrics.labelledGauge(
    'anneal_peer_read_latency_seconds',
    'How long other replicas take to answer a read, the recent answers before all; by percentile',
    'percentile',
    () =>
      [50, 95, 99].map((p) => [
        String(p),
        requests.reads.reader.latency.percentileMs(p / 100) / 1000
      ])
  )
  if (disk === null) return
  metrics.gauge(
    'anneal_disk_free_bytes',
    'Free bytes of the file system that holds the data',
    () => disk.space?.freeBytes ?? Number.NaN
  )
  metrics.gauge(
    'anneal_disk_size_bytes',
    'Size of the file system that holds the data',
    () => disk.space?.totalBytes ?? Number.NaN
  )
  metrics.gauge(
    'anneal_disk_free_min_bytes',
    'Free bytes below which values are refused: limits.minFreeDiskBytes, or what follows from the size of the disk',
    () => disk.minFreeBytes ?? Number.NaN
  )
  metrics.gauge(
    'anneal_disk_writes_refused',
    '1 while values are refused, since the disk is nearly full',
    () => (disk.full === null ? 0 : 1)
  )
  metrics.gauge(
    'anneal_disk_deletes_refused',
    '1 while even deletes are refused, which make room: the database needs the rest of the disk',
    () => (disk.refusal('delete') === null ? 0 : 1)
  )
}
