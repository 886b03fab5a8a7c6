import type { DataDirectory } from '../cluster/copied-directory.ts'
import type { Greeting } from './codec/handshake-codec.ts'

/** This node's cluster, as the handshake sees it. */
export interface OwnCluster {
  /** Null while this node is empty. */
  readonly id: string | null
  readonly directory: Pick<DataDirectory, 'greeted' | 'outdatedReason' | 'isOriginalMember'>
  member(id: string): { readonly peer: string } | undefined
  /** The seeds that do not lead to this node. */
  seeds(): readonly string[]
  /** Whether the address is a seed or the address of a member. */
  knowsAddress(address: string): boolean
}

/** Returns why a peer with the right cluster name belongs to another cluster, or null. */
export function foreignClusterReason(
  cluster: OwnCluster,
  self: Greeting,
  peer: Greeting
): string | null {
  if (cluster.id !== null && peer.clusterId !== '' && peer.clusterId !== cluster.id) {
    return `${describe(peer)}, ${describe(self)}: they stay two clusters. Remove the addresses of one cluster from the seeds of the other; to move a node, start it with an empty data directory`
  }
  if (peer.clusterId !== '' || !cluster.directory.isOriginalMember(peer)) return null
  return `${describe(self)}, which was started from a copy: the empty node ${peer.nodeId} has an address of the original cluster, and does not join the copy. To add it to the copy, give it another address`
}

/**
 * Returns why a cluster must not adopt an empty node that it has dialed, or null. The address of a former member may now
 * belong to a node whose seeds lead to another cluster.
 */
export function foreignSeedReason(
  cluster: OwnCluster,
  self: Greeting,
  peer: Greeting
): string | null {
  const seed = peer.seeds.find((address) => !cluster.knowsAddress(address))
  if (seed === undefined || cluster.id === null) return null
  return `${describe(self)}, which does not know the seed ${seed} of the empty node ${peer.nodeId} at ${peer.peerAddress}. If that node should join this cluster, add ${self.peerAddress} to its seeds`
}

function describe({ nodeId, peerAddress, clusterName, clusterId }: Greeting): string {
  return `node ${nodeId} at ${peerAddress} belongs to cluster "${clusterName}" (id ${clusterId})`
}
