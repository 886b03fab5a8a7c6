import { idsOf } from '../../core/lists.ts'
import { ReportGossip } from '../../repair/tombstones/report-gossip.ts'
import { undeliveredDots } from '../../repair/tombstones/undelivered-dots.ts'
import type { Member } from '../../ring/member.ts'
import { allPartitions } from '../../ring/ring.ts'
import type { NodeCore } from './open-core.ts'
import type { HintedHandoff } from './open-hints.ts'
import type { Replica } from './open-replica.ts'

const gossipTimeoutMs = 3000

/** Connects report gossip to the cluster's members and the peer links. */
export function openReportGossip(
  core: NodeCore,
  replica: Replica,
  handoff: HintedHandoff
): ReportGossip {
  const { selfId, cluster, store, peers } = core

  return new ReportGossip({
    ...core,
    timers: peers.polls,
    ...replica,
    remoteHints: handoff.remoteHints,
    dotGenerator: store.dotGenerator,
    hinted: (incarnations) => undeliveredDots({ ...core, hints: handoff.store }, incarnations),
    members: () => {
      const others = cluster.members.filter(({ id }) => id !== selfId)
      const isInside = ({ id, state }: Member) =>
        state === 'leaving' || cluster.ring.memberIds.includes(id)
      const removed = others.filter((member) => cluster.hasChangedMembers && !isInside(member))
      return { others: idsOf(others.filter(isInside)), removed: idsOf(removed) }
    },
    partitionsAwaiting(member) {
      const { ring } = cluster
      if (
        !ring.isLarge ||
        core.isChanging() ||
        peers.isUp(member) ||
        peers.awaited.includes(member)
      )
        return null
      return allPartitions(ring).filter((partition) => {
        const list = ring.preferenceList(partition)
        return list.includes(member) && list.includes(selfId)
      })
    },
    isInCircle: cluster.isInCircle,
    isShared: (partition, peer) => core.isReplica(partition) && cluster.ring.holds(partition, peer),

    regionOf: cluster.regionOf,
    async request(peer, body) {
      const outcome = await peers.ask(peer, 'bulk', body, gossipTimeoutMs)
      return outcome.kind === 'reported' ? outcome : null
    }
  })
}
