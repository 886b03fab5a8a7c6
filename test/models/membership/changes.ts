import type { Cluster } from './cluster.ts'
import { formatLayout, isQuorumOf, type Layout, membersSinceSettled } from './layouts.ts'
import type { Node } from './node.ts'

// Any node may declare any of the four facts: announced, in force, complete and settled.

export type Plan = Pick<Layout, 'replicas' | 'members' | 'dead' | 'isByRegion'>

export function announce(cluster: Cluster, node: Node, plan: Plan, isInForce = false): Layout {
  const number = 1 + Math.max(...node.disk.metadata.announced.map((known) => known.number))
  const layout = { ...plan, number, author: node.incarnation }
  cluster.log?.(
    `${node} announces ${formatLayout(layout)}: replicas ${plan.replicas}, members ${plan.members}`
  )
  cluster.learn(node, { announced: [layout], enforced: isInForce ? [layout] : [] })
  return layout
}

/** Safety does not depend on how far filling has come, so the model does not wait for it. */
export function putInForce(cluster: Cluster, node: Node): void {
  const { filling } = node.view
  if (filling !== null) cluster.learn(node, { enforced: [filling] })
}

/** Announces the previous replicas again, directly in force. */
export function cancel(cluster: Cluster, node: Node): void {
  const { filling, inForce } = node.view
  const previous = inForce.at(filling === null ? -2 : -1)
  if (previous !== undefined) announce(cluster, node, previous, true)
}

/** Declares the newest layout complete if the older ones are no longer needed. */
export function complete(cluster: Cluster, node: Node): void {
  const { rules } = cluster
  const { view } = node
  const { inForce, newest } = view
  if (inForce.length === 1) return
  const older = inForce.slice(0, -1)
  const isUnchanged = (rules.unchangedInEveryLayout ? older : older.slice(0, 1)).every(
    ({ replicas }) => replicas.toSorted().join() === newest.replicas.toSorted().join()
  )
  const { equal } = cluster.recordOf(view, rules.sessionsOfOneEpoch)
  const ofOlder = rules.majorityOfEachOldLayout ? 'each' : 'one'
  const ready = newest.replicas.filter((id) => {
    if (isUnchanged) return cluster.canTalk(node, cluster.node(id)) || !rules.unchangedNeedsMajority
    const peers = [id, ...(equal.get(id) ?? [])]
    return older.every((layout) => isQuorumOf(layout, peers, ofOlder, { view, rules }))
  })
  const ofNewest = rules.majorityOfNewLayout ? 'each' : 'one'
  if (!isQuorumOf(newest, ready, ofNewest, { view, rules })) return
  cluster.log?.(`${node} declares ${formatLayout(newest)} complete`)
  const { activity } = cluster.history
  activity.completed++
  const before = older.flatMap(({ replicas }) => replicas)
  if (!newest.replicas.some((id) => before.includes(id))) activity.replacedAll++
  cluster.learn(node, { complete: newest })
}

/** States "no leftovers" in the epoch of a complete layout, if that is true. */
export function stateNoLeftovers(cluster: Cluster, node: Node): void {
  const { rules } = cluster
  const { view, disk } = node
  if (!node.isUp || view.inForce.length > 1) return
  if (view.filling !== null && rules.noStatementWhileFilling) return
  if (!node.isHolder && disk.row.length > 0) return
  if (disk.hints.some(({ isHandover }) => isHandover) && rules.statementAwaitsHandover) return
  const isBusy = disk.hints.length > 0 || node.writes.size > 0
  if (isBusy && !view.members.includes(node.id) && rules.statementAwaitsLeaver) return
  cluster.recordOf(view).statements.set(node.id, disk.metadata)
}

/**
 * Declares the complete layout settled if all statements are there. The server also asks the other
 * nodes that are up. Any of those could be down, so the model does without them.
 */
export function settle(cluster: Cluster, node: Node): void {
  const { rules } = cluster
  const { view, disk } = node
  if (disk.metadata.settled === view.newest) return
  const { statements } = cluster.recordOf(view)
  if (rules.statementCarriesMetadata) {
    for (const metadata of statements.values()) cluster.learn(node, metadata)
  }
  const needed = rules.formerReplicasState ? membersSinceSettled(disk.metadata, view) : view.members
  if (node.view !== view || !needed.every((id) => statements.has(id))) return
  cluster.log?.(`${node} declares ${formatLayout(view.newest)} settled`)
  cluster.history.activity.settled++
  cluster.learn(node, { settled: view.newest })
}
