import type { Cluster } from './cluster.ts'
import { ingest } from './ingest.ts'
import { union } from './layouts.ts'
import type { Node } from './node.ts'
import { areIdentical, greatest, isCollectable } from './versions.ts'
import { collect, concludeWatermark, recordProof, report } from './watermarks.ts'

/**
 * An anti-entropy session. Returns true if it ends equal, with both sides filled. An unfilled holder
 * takes part only in the sessions that it starts, and only the initiator gets credit.
 */
export function session(cluster: Cluster, initiator: Node, responder: Node): boolean {
  const { rules } = cluster
  if (initiator === responder || !cluster.canTalk(initiator, responder)) return false
  if (!initiator.isHolder || !responder.isHolder || !responder.disk.isFilled) return false
  const givesCredit = cluster.isCurrent(responder) || !rules.onlyCurrentFill
  if (!equalize(cluster, initiator, responder)) return false
  const [ours, theirs] = [initiator.disk, responder.disk]
  if (givesCredit) {
    if (!ours.isFilled) cluster.log?.(`${responder} fills ${initiator}`)
    ours.isFilled = true
    const { equal } = cluster.recordOf(initiator.view, rules.sessionsOfOneEpoch)
    equal.set(initiator.id, union(equal.get(initiator.id) ?? [], [responder.id]))
  }
  if (!ours.isFilled) return false
  ours.watermark = theirs.watermark = greatest(ours.watermark, theirs.watermark)
  ours.floor = theirs.floor = greatest(ours.floor, theirs.floor)
  recordProof(cluster, initiator, responder)
  return true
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
