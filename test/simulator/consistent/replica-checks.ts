import type { Node } from '../../../server/node/node.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import type { CommandHistory } from './command-history.ts'

/** Reports a consistent row that a replica loses to the quarantine. A late version may go there, since it is in no row. */
export function watchQuarantinedRows(
  { id, cluster, replica: { quarantine } }: Node,
  histories: readonly CommandHistory[],
  report: (detail: string, history: CommandHistory) => void
): void {
  const add = quarantine.add.bind(quarantine)
  quarantine.add = (entries) => {
    for (const { key, from } of entries) {
      const history = histories.find((one) => one.key.id === key.id)
      if (history === undefined) continue
      history.note(`${id} quarantines a version from ${from}`)
      // A former or a new replica may have a row that was deleted without it.
      const isReplica = cluster.ring.inForce[0]?.replicas[history.partition]?.includes(id)
      if (from === id && !history.isExcused && isReplica)
        report(`${id} has lost its row of ${history.name} to the quarantine`, history)
    }
    return add(entries)
  }
}

/** Names a running replica that does not vote, or whose low bound is below its promise. */
export function unsettledBallots({ nodes, partitions }: SimCluster): string | null {
  for (const { id, cluster, replica } of nodes.flatMap(({ node }) => node ?? [])) {
    for (let partition = 0; partition < partitions; partition++) {
      if (!cluster.ring.replicas(partition).includes(id)) continue
      const votes = replica.ballots.votes(partition)
      if (votes && replica.ballots.isSettled(partition)) continue
      const row = JSON.stringify(replica.ballots.rowOf(partition))
      return `${id} ${votes ? 'has not settled' : 'does not vote in'} partition ${partition}: ${row}`
    }
  }
  return null
}

/** Names a running node that considers a disk full, either its own or that of a peer that is up. */
export function reportedFullDisk({ nodes }: SimCluster): string | null {
  for (const { id, cluster, peers, storageState } of nodes.flatMap(({ node }) => node ?? [])) {
    if (storageState.fullDisk() !== null) return `${id} considers its disk full`
    const full = cluster.others.find((peer) => peers.isUp(peer.id) && peers.fullDisk(peer.id))
    if (full !== undefined) return `${id} considers the disk of ${full.id} full`
  }
  return null
}
