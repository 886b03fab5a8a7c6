import type { Cluster } from './cluster.ts'
import { ingest } from './ingest.ts'
import { union } from './layouts.ts'
import type { Node } from './node.ts'
import { areIdentical, greatest, isAtOrBelow, isCollectable, knows } from './versions.ts'
import { collect, concludeWatermark, recordProof, report } from './watermarks.ts'

/**
 * A session in one direction: the initiator fetches what the responder has. It sends only the versions at or below the
 * responder's watermark, which it is about to adopt. Returns true if the initiator has caught up.
 */
export function catchUp(cluster: Cluster, initiator: Node, responder: Node): boolean {
  const { rules } = cluster
  if (!mayMeet(cluster, initiator, responder)) return false
  if (!cluster.isCurrent(responder) && rules.onlyCurrentFill) return false
  const [ours, theirs] = [initiator.disk, responder.disk]
  const lackedBy = (to: Node, from: Node) =>
    from.disk.row.filter(
      (v) => !knows(to.disk.row, v) && ![ours, theirs].some((d) => isCollectable(d.watermark, v))
    )
  const suspects = () =>
    lackedBy(responder, initiator).filter(
      (v) => rules.catchUpChecksOldVersions && isAtOrBelow(theirs.watermark, v)
    )
  ingest(cluster, responder, suspects(), initiator)
  const offered = theirs.row.filter(
    (v) => !ours.row.includes(v) && !isCollectable(ours.watermark, v)
  )
  ingest(cluster, initiator, offered, responder)
  if (suspects().length + lackedBy(initiator, responder).length > 0) return false
  if (!ours.isFilled) cluster.log?.(`${responder} fills ${initiator}`)
  ours.isFilled = true
  ours.watermark = greatest(ours.watermark, theirs.watermark)
  ours.floor = greatest(ours.floor, theirs.floor)
  const { equal } = cluster.recordOf(initiator.view, rules.sessionsOfOneEpoch)
  equal.set(initiator.id, union(equal.get(initiator.id) ?? [], [responder.id]))
  return true
}

/** A catch-up, followed by a session in both directions. Returns true if the two end equal and filled. */
export function session(cluster: Cluster, initiator: Node, responder: Node): boolean {
  if (!mayMeet(cluster, initiator, responder)) return false
  catchUp(cluster, initiator, responder)
  const [ours, theirs] = [initiator.disk, responder.disk]
  if (!ours.isFilled || !equalize(cluster, initiator, responder)) return false
  ours.watermark = theirs.watermark = greatest(ours.watermark, theirs.watermark)
  ours.floor = theirs.floor = greatest(ours.floor, theirs.floor)
  recordProof(cluster, initiator, responder)
  return true
}

function mayMeet(cluster: Cluster, initiator: Node, responder: Node): boolean {
  if (initiator === responder || !cluster.canTalk(initiator, responder)) return false
  return initiator.isHolder && responder.isHolder && responder.disk.isFilled
}

/** Trades versions. Returns true if the rows are equal, apart from collectable tombstones. */
function equalize(cluster: Cluster, a: Node, b: Node): boolean {
  if (areIdentical(a.disk.row, b.disk.row)) return true
  const send = (from: Node, to: Node) => {
    const { row, watermark } = to.disk
    const missing = from.disk.row.filter((v) => !row.includes(v) && !isCollectable(watermark, v))
    ingest(cluster, to, missing, from)
  }
  send(a, b)
  send(b, a)
  const compared = ({ disk }: Node) =>
    disk.row.filter(
      (v) => !isCollectable(a.disk.watermark, v) && !isCollectable(b.disk.watermark, v)
    )
  return areIdentical(compared(a), compared(b))
}

/** A holder calls itself filled if no living holder could fill it. */
export function fillItself(cluster: Cluster, node: Node): void {
  if (!cluster.rules.fillsItselfAsLastResort || !node.isHolder || node.disk.isFilled) return
  const holders = cluster.among(node.view.holders)
  if (!holders.every((peer) => cluster.canTalk(node, peer) && !peer.disk.isFilled)) return
  cluster.log?.(`${node} calls itself filled`)
  node.disk.isFilled = true
}

/** Each holder starts a session with each other. Returns true if all of them end equal. */
export function sessionsOfAllPairs(cluster: Cluster, holders: readonly Node[]): boolean {
  let areEqual = true
  for (const a of holders) {
    for (const b of holders) if (a !== b && !session(cluster, a, b)) areEqual = false
  }
  return areEqual
}

/** Reports, proves, concludes and collects. `isSkipped` lets a holder miss the last two steps. */
export function provingRound(cluster: Cluster, by: Node, isSkipped = () => false): void {
  const holders = cluster.among(by.view.holders)
  for (const node of cluster.nodes) if (node.view === by.view) report(cluster, node)
  sessionsOfAllPairs(cluster, holders)
  for (const holder of holders) {
    if (!isSkipped()) concludeWatermark(cluster, holder)
    if (!isSkipped()) collect(cluster, holder)
  }
}
