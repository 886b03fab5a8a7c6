import { fillItself, sessionsOfAllPairs } from './anti-entropy.ts'
import type { Cluster } from './cluster.ts'
import { handOverAll } from './handover.ts'
import { type Disk, emptyDisk, type Node } from './node.ts'
import type { Versions } from './versions.ts'

export function restart(cluster: Cluster, node: Node): void {
  cluster.log?.(`${node} restarts`)
  cluster.renewIncarnation(node)
  node.writes.clear()
  node.reads.clear()
  node.confirmed.clear()
  if (cluster.rules.asksBeforeServing) cluster.gather(node)
}

/** Restarts a node with its backup, or with an empty disk if it has none. */
export function replaceDisk(cluster: Cluster, node: Node): void {
  const { history } = cluster
  cluster.log?.(`${node} gets ${node.backup === null ? 'an empty' : 'an old'} disk`)
  const disk = node.backup ?? emptyDisk(node.disk.metadata)
  history.loseCopies(versionsOn(node.disk), disk.row)
  for (const write of history.acknowledged) write.mustBeRead = false
  node.disk = disk
  node.backup = null
  node.view = cluster.viewOf(disk.metadata)
  restart(cluster, node)
}

export function die(cluster: Cluster, node: Node): void {
  cluster.log?.(`${node} dies`)
  cluster.history.loseCopies(versionsOn(node.disk), [])
  node.isDead = true
  node.isUp = false
  node.writes.clear()
}

function versionsOn({ row, hints }: Disk): Versions {
  return [...row, ...hints.flatMap(({ versions }) => versions)]
}

/** Lets the nodes repair without faults. Returns true if the holders are equal and no hint is left. */
export function repairAll(cluster: Cluster): boolean {
  cluster.reconnect()
  const living = cluster.nodes.filter(({ isUp }) => isUp)
  for (const node of living) cluster.gather(node)
  const holders = living.filter(({ isHolder }) => isHolder)
  for (let round = 0; round < 3; round++) {
    for (const node of living) {
      fillItself(cluster, node)
      handOverAll(cluster, node)
    }
    const areEqual = sessionsOfAllPairs(cluster, holders)
    if (areEqual && round > 0 && living.every(({ disk }) => disk.hints.length === 0)) return true
  }
  return false
}
