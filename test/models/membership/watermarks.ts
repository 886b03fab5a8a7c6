import type { Cluster } from './cluster.ts'
import { membersSinceSettled, type NodeId, union } from './layouts.ts'
import type { Node } from './node.ts'
import {
  type Counters,
  ended,
  greatest,
  isCollectable,
  least,
  noCounters,
  raised,
  type Version
} from './versions.ts'

/**
 * Reports up to where the writes of this node, and of dead nodes, are in rows. A leftover row counts
 * as a row. That is why a watermark must wait until the change is settled.
 */
export function report(cluster: Cluster, node: Node): void {
  const { view, disk } = node
  if (!node.isUp) return
  const ids = cluster.rules.leaversHoldReports
    ? membersSinceSettled(disk.metadata, view)
    : view.newest.members.filter((id) => !view.dead.includes(id))
  const members = cluster.among(union(ids, [node.id]))
  const underway: Version[] = [...node.writes].map(({ version }) => version)
  for (const member of members) {
    for (const hint of member.disk.hints) if (!hint.isHandover) underway.push(...hint.versions)
  }
  const reportUpTo = (incarnation: number, last: number) => {
    let upTo = last
    for (const { interval, counter } of underway) {
      if (interval.incarnation === incarnation) upTo = Math.min(upTo, counter - 1)
    }
    cluster.reports = raised(cluster.reports, incarnation, upTo)
  }
  // A node tracks the hints of its running incarnation. For the others it must ask every member.
  reportUpTo(node.incarnation, node.counter)
  if (!members.every((member) => cluster.canTalk(node, member))) return
  for (const owner of [node, ...cluster.among(view.dead)]) {
    for (const incarnation of owner.endedIncarnations) reportUpTo(incarnation, ended)
    if (owner !== node) reportUpTo(owner.incarnation, ended)
  }
}

const pairOf = (a: NodeId, b: NodeId) => (1 << a) | (1 << b)

/** Records that two holders are equal up to the present reports. */
export function recordProof(cluster: Cluster, a: Node, b: Node): void {
  const { rules, reports } = cluster
  if (!a.view.isSettled && rules.floorOnlySettled && rules.concludesOnlySettled) return
  cluster.recordOf(a.view, rules.proofsOfOneEpoch).proofs.set(pairOf(a.id, b.id), reports)
  const record = (node: Node, peer: Node) => {
    const { disk } = node
    if (disk.proofs.get(peer.id) === reports) return
    disk.proofs = new Map(disk.proofs).set(peer.id, reports)
    disk.floor = greatest(disk.floor, provenWithAllPeers(cluster, node))
  }
  record(a, b)
  record(b, a)
}

function provenWithAllPeers({ reports }: Cluster, node: Node): Counters {
  const peers = node.view.holders.filter((id) => id !== node.id)
  return peers.map((id) => node.disk.proofs.get(id) ?? noCounters).reduce(least, reports)
}

/** Raises the watermark to what all pairs have proven. Only the disk counts for a node's own pairs. */
export function concludeWatermark(cluster: Cluster, node: Node): void {
  const { rules } = cluster
  const { view, disk } = node
  if (!node.isUp || !node.isHolder || !disk.isFilled) return
  if (!view.isSettled && rules.concludesOnlySettled) return
  const { proofs } = cluster.recordOf(view, rules.proofsOfOneEpoch)
  const peers = view.holders.filter((id) => id !== node.id)
  let proven = provenWithAllPeers(cluster, node)
  for (const a of peers) {
    for (const b of peers) if (a < b) proven = least(proven, proofs.get(pairOf(a, b)) ?? noCounters)
  }
  disk.watermark = greatest(disk.watermark, proven)
  disk.floor = greatest(disk.floor, proven)
  cluster.history.checkWatermark(disk.watermark, disk.row)
}

export function collect(cluster: Cluster, node: Node): void {
  const { row, watermark } = node.disk
  if (!node.isUp) return
  for (const tombstone of row.filter((version) => isCollectable(watermark, version))) {
    cluster.log?.(`${node} collects ${tombstone.name}`)
    cluster.history.collect(tombstone)
    node.setRow(node.disk.row.filter((version) => version !== tombstone))
  }
}
