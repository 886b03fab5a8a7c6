import type { RandomSource, Timers } from '../../core/ports.ts'
import type { HintsElsewhere } from '../../repair/tombstones/remote-hints.ts'
import { ReportGossip } from '../../repair/tombstones/report-gossip.ts'
import type { HintedDots } from '../../repair/tombstones/report-table.ts'
import type { FirstHearing } from '../../repair/tombstones/startup-read-gate.ts'
import type { Watermarks } from '../../repair/tombstones/watermarks.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { Incarnation } from '../../storage/versions/version-vector.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { Peers } from '../peers/peers.ts'

export interface ReportRequestsOptions {
  readonly selfId: string
  readonly cluster: ClusterState
  readonly store: Store
  readonly peers: Peers
  readonly watermarks: Watermarks
  readonly hearing: FirstHearing
  readonly hinted: (incarnations: ReadonlySet<Incarnation>) => HintedDots | null
  readonly elsewhere: HintsElsewhere
  readonly timers: Timers
  readonly random: RandomSource
  readonly lookEveryMs: number
}

const timeoutMs = 3000

/** The exchange of reports over the peer links. */
export function createReportGossip(options: ReportRequestsOptions): ReportGossip {
  const { selfId, cluster, store, peers, watermarks, hearing, hinted, elsewhere } = options
  const isHeldBy = (partition: number, id: string) => cluster.ring.replicas(partition).includes(id)
  return new ReportGossip({
    watermarks,
    hearing,
    hinted,
    elsewhere,
    partitions: cluster.ring.partitions,
    own: () => {
      const { incarnation, counter, ended } = store.dotGenerator
      return { member: selfId, present: incarnation, counter, ended }
    },
    members: () => ({
      others: cluster.ring.memberIds.filter((id) => id !== selfId),
      removed: [...cluster.metadata.members.values()]
        .filter(({ id, state }) => state === 'removed' && id !== selfId)
        .map(({ id }) => id)
    }),
    isShared: (partition, peer) => isHeldBy(partition, selfId) && isHeldBy(partition, peer),
    isUp: (id) => peers.isUp(id),
    request: (peer, body, done) =>
      peers.request(peer, 'bulk', body, timeoutMs, (outcome) =>
        done(outcome.kind === 'reported' ? outcome : null)
      ),
    timers: options.timers,
    random: options.random,
    lookEveryMs: options.lookEveryMs
  })
}
