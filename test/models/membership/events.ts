import { catchUp, fillItself, provingRound, session } from './anti-entropy.ts'
import { announce, cancel, complete, putInForce, settle, stateNoLeftovers } from './changes.ts'
import type { Clients } from './clients.ts'
import { allIds, type Cluster } from './cluster.ts'
import { die, repairAll, replaceDisk, restart } from './faults.ts'
import { deliver, handOver, handOverAll } from './handover.ts'
import { type NodeIds, regionOf, regions, union } from './layouts.ts'
import type { Node } from './node.ts'
import { collect, concludeWatermark, report } from './watermarks.ts'

export interface Faults {
  readonly crashes?: boolean
  readonly disks?: boolean
  readonly death?: boolean
  /** Regions are added and retired, and most requests use their local quorum. */
  readonly regions?: boolean
}

/** An event happens at a random node that is up. `holder` and `other` are holders in its view. */
type Act = (node: Node, holder: Node, other: Node) => void
export type WeightedEvent = readonly [weight: number, act: Act]

export function requestEvents(cluster: Cluster, clients: Clients): WeightedEvent[] {
  const provingRounds = (by: Node) => {
    for (let left = cluster.random.below(3); left > 0; left--) {
      provingRound(cluster, by, () => cluster.oneIn(4))
    }
  }
  const quietMoment: Act = (node) => {
    if (cluster.oneIn(2)) cluster.reconnect()
    if (!cluster.oneIn(3)) {
      cluster.gather(node)
      cluster.spread(node)
    }
    clients.timeOutMostWrites()
    for (const any of cluster.nodes) if (!cluster.oneIn(4)) handOverAll(cluster, any)
    provingRounds(node)
  }
  const deleteAndProve: Act = (node) => {
    clients.readAndDelete(node)
    clients.timeOutMostWrites()
    provingRounds(node)
  }
  return [
    [16, (node, holder) => clients.write(cluster.oneIn(6) ? node : holder)],
    [14, (node) => clients.read(node)],
    [22, (node) => clients.continueRequests(node)],
    [8, () => clients.deliverDelayed()],
    [6, quietMoment],
    [4, deleteAndProve]
  ]
}

export function repairEvents(cluster: Cluster): WeightedEvent[] {
  const gossip: Act = (node) => {
    const peer = cluster.pick(cluster.nodes)
    if (peer === undefined || !cluster.areConnected(node, peer)) return
    cluster.learn(node, peer.disk.metadata)
    cluster.learn(peer, node.disk.metadata)
  }
  const deliverOne: Act = (node, holder) => {
    const hint = cluster.pick(node.disk.hints)
    if (hint !== undefined) deliver(cluster, node, hint, holder)
  }
  return [
    [14, gossip],
    [6, (_, holder, other) => session(cluster, holder, other)],
    [6, (_, holder, other) => catchUp(cluster, holder, other)],
    [2, (_, holder) => fillItself(cluster, holder)],
    [10, deliverOne],
    [6, (node, holder) => handOver(cluster, node, holder)],
    [6, (node) => report(cluster, node)],
    [5, (_, holder) => concludeWatermark(cluster, holder)],
    [6, (_, holder) => collect(cluster, holder)]
  ]
}

export function changeEvents(cluster: Cluster, faults: Faults): WeightedEvent[] {
  const andGossip =
    (declare: (cluster: Cluster, node: Node) => void): Act =>
    (node) => {
      const { view } = node
      declare(cluster, node)
      if (node.view !== view && !cluster.oneIn(3)) cluster.spread(node)
    }
  const askAndSettle = (_: Cluster, node: Node) => {
    cluster.spread(node)
    if (cluster.oneIn(4)) cluster.reconnect()
    for (const any of cluster.nodes) {
      if (!cluster.oneIn(4)) handOverAll(cluster, any)
      stateNoLeftovers(cluster, any)
    }
    settle(cluster, node)
  }
  const compareAndComplete = (_: Cluster, node: Node) => {
    const holders = cluster.among(node.view.holders).filter(() => !cluster.oneIn(6))
    if (node.view.inForce.length > 1) {
      for (const a of holders) for (const b of holders) catchUp(cluster, a, b)
    }
    complete(cluster, node)
  }
  return [
    [
      3,
      andGossip(faults.regions ? (_, node) => changeRegions(cluster, node, faults) : changeMembers)
    ],
    [8, andGossip(putInForce)],
    [6, andGossip(complete)],
    [6, andGossip(compareAndComplete)],
    [4, (node) => stateNoLeftovers(cluster, node)],
    [12, andGossip(askAndSettle)]
  ]
}

/** An operator cancels, returns to earlier replicas, or replaces up to three. There are 3 or 5. */
function changeMembers(cluster: Cluster, node: Node): void {
  const { filling, inForce, newest } = node.view
  if ((filling !== null || inForce.length > 1) && cluster.oneIn(3)) return cancel(cluster, node)
  if (filling !== null && !cluster.oneIn(4)) return
  const living = allIds.filter((id) => !cluster.node(id).isDead)
  const earlier = cluster.oneIn(4) ? cluster.pick(node.disk.metadata.announced) : undefined
  const before = shuffled(cluster, (earlier ?? newest).replicas).filter((id) => living.includes(id))
  const others = shuffled(cluster, living).filter((id) => !before.includes(id))
  const replaced = earlier === undefined ? cluster.random.below(4) : 0
  const candidates = [...before.slice(replaced), ...others, ...before.slice(0, replaced)]
  const replicas = candidates.slice(0, cluster.oneIn(8) ? 5 : 3).sort()
  const fallbacks = living.filter(() => cluster.oneIn(2))
  const dead = cluster.oneIn(3) ? [] : allIds.filter((id) => !living.includes(id))
  announce(cluster, node, { replicas, members: union(replicas, fallbacks), dead })
}

/**
 * An operator cancels, adds or retires a region, or changes the replicas within the regions. A region has fewer than three
 * replicas only if no data can be lost. The model lets regions change in any phase, which the server does not.
 */
function changeRegions(cluster: Cluster, node: Node, { disks }: Faults): void {
  const { filling, inForce, newest } = node.view
  if ((filling !== null || inForce.length > 1) && cluster.oneIn(3)) return cancel(cluster, node)
  if (filling !== null && !cluster.oneIn(4)) return
  const living = allIds.filter((id) => !cluster.node(id).isDead)
  const changed = cluster.pick([...regions, null])
  const kept = regions.filter(
    (region) => newest.replicas.some((id) => regionOf(id) === region) !== (region === changed)
  )
  const members = living.filter((id) => kept.includes(regionOf(id)))
  const replicas = kept.flatMap((region) => {
    const near = shuffled(cluster, members).filter((id) => regionOf(id) === region)
    return near.slice(0, disks || cluster.oneIn(2) ? 3 : 1 + cluster.random.below(2))
  })
  const dead = allIds.filter((id) => !living.includes(id))
  if (replicas.length > 0)
    announce(cluster, node, { replicas: replicas.sort(), members, dead, isByRegion: true })
}

export function shuffled(cluster: Cluster, ids: NodeIds): NodeIds {
  const left = [...ids]
  return ids.flatMap(() => left.splice(cluster.random.below(left.length), 1))
}

/** One node at a time loses data: the next one only after everything was repaired. */
export function faultEvents(cluster: Cluster, { crashes, disks, death }: Faults): WeightedEvent[] {
  let isRepaired = true
  const toggle: Act = () => {
    const node = cluster.pick(cluster.nodes)
    if (node !== undefined) node.isUp = !node.isDead && !cluster.oneIn(4)
  }
  const cut: Act = () => {
    cluster.cutOff = cluster.oneIn(2) ? [] : allIds.filter(() => cluster.oneIn(2))
  }
  const backUp: Act = (node) => {
    node.backup = { ...node.disk }
  }
  const loseDisk: Act = (node) => {
    if (!isRepaired) return
    isRepaired = false
    replaceDisk(cluster, node)
  }
  const loseNode: Act = (_, holder) => {
    if (!isRepaired || cluster.nodes.some(({ isDead }) => isDead)) return
    isRepaired = false
    die(cluster, holder)
  }
  const repair: Act = () => {
    isRepaired ||= repairAll(cluster)
  }
  return [
    [5, toggle],
    [3, cut],
    [crashes ? 2 : 0, (node) => restart(cluster, node)],
    [disks ? 1 : 0, backUp],
    [disks ? 1.5 : 0, loseDisk],
    [death ? 0.7 : 0, loseNode],
    [disks || death ? 0.7 : 0, repair]
  ]
}
