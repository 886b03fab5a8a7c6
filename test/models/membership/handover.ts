import type { Cluster } from './cluster.ts'
import { ingest } from './ingest.ts'
import { isQuorum, union } from './layouts.ts'
import type { Hint, Node } from './node.ts'
import { areIdentical, formatVersions, type Versions } from './versions.ts'

/** Compares a leftover row with a replica's. A row that differs becomes a hint. */
export function handOver(cluster: Cluster, node: Node, replica: Node): void {
  const { rules } = cluster
  const { row } = node.disk
  if (node.isHolder || row.length === 0) return
  if (!replica.isReplica || !cluster.canTalk(node, replica)) return
  if (areIdentical(row, replica.disk.row)) {
    if (!confirm(cluster, node, row, replica) && rules.identicalOnMajority) return
    cluster.log?.(`${node} deletes its leftover row ${formatVersions(row)}`)
  } else if (rules.leftoversBecomeHints) {
    cluster.log?.(`${node} turns its leftover row ${formatVersions(row)} into a hint`)
    node.addHint(null, row, true)
  }
  node.disk.row = []
  if (rules.intervalEndsWithRow) node.disk.interval = null
}

/** Offers a hint to its target or, if the target is no replica in force, to `replica`. */
export function deliver(cluster: Cluster, node: Node, hint: Hint, replica: Node): void {
  const { rules } = cluster
  const { target, versions } = hint
  const offer = (to: Node) => {
    const isTaken = cluster.canTalk(node, to) && ingest(cluster, to, versions, node)
    if (isTaken) cluster.log?.(`${node} delivers ${formatVersions(versions)} to ${to}`)
    return isTaken
  }
  const targets = rules.hintsSkipPending ? node.view.replicas : node.view.holders
  if (target !== null && targets.includes(target)) {
    if (!offer(cluster.node(target))) return
  } else if (target === null || rules.hintsFollowLayout) {
    if (!replica.isReplica || !offer(replica)) return
    if (!confirm(cluster, node, hint, replica) && rules.hintsReachMajority) return
  }
  node.disk.hints = node.disk.hints.filter((other) => other !== hint)
}

/** Counts a replica's answer. Returns true once a majority of every layout in force has answered. */
function confirm(cluster: Cluster, node: Node, subject: Versions | Hint, replica: Node): boolean {
  const answers = union(node.confirmed.get(subject) ?? [], [replica.id])
  node.confirmed.set(subject, answers)
  return isQuorum(node.view, answers, 'each', cluster.rules)
}

/** Offers the leftover row and all hints of a node to these replicas. */
export function handOverAll(cluster: Cluster, node: Node, ids = node.view.replicas): void {
  const replicas = cluster.among(ids)
  for (const replica of replicas) handOver(cluster, node, replica)
  for (const replica of replicas) {
    for (const hint of node.disk.hints) deliver(cluster, node, hint, replica)
  }
}
