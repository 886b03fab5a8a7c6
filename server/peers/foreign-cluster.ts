import type { Hello } from '../../proto/gen/anneal/peer/v1/handshake_pb.ts'
import { hasFixedAddress, type Member } from '../../ring/member.ts'
import { describeMisplaced } from '../cluster/cluster-state.ts'

/** This node's cluster, as the handshake sees it. */
export interface OwnCluster {
  /** Null while this node is empty. */
  readonly id: string | null
  /** See `ClusterState.clonedFrom`. */
  readonly clonedFrom: string | null
  readonly featureLevel: number
  /** Whether this node's own record has another address than the one that it advertises. */
  readonly isMisplaced: boolean
  record(id: string): Member | undefined
  /** The seeds that do not lead to this node. */
  seeds(): readonly string[]
  /** Whether the address is a seed or the address of a member. */
  knowsAddress(address: string): boolean
  /** The id of the other node that the records have at this address, unless that node has left or been removed. */
  memberAt(address: string): string | undefined
}

/** Returns why a peer with the right cluster name belongs to another cluster, or null. */
export function foreignClusterReason(cluster: OwnCluster, self: Hello, peer: Hello): string | null {
  const own = cluster.id ?? cluster.clonedFrom
  if (own === null || peer.clusterId === '' || peer.clusterId === own) return null
  if (cluster.id === null)
    return `${describe(peer)}, but node ${self.nodeId} was cloned from another cluster (id ${own}): check its seeds, or empty its data directory and clone it from a member of its own cluster`
  return `${describe(peer)}, ${describe(self)}: they stay two clusters. Remove the addresses of one cluster from the seeds of the other; to move a node, start it with an empty data directory`
}

/** Returns why the member records do not allow a peer at the address that it advertises, or null. */
export function wrongAddressReason(cluster: OwnCluster, peer: Hello): string | null {
  const { nodeId, peerAddress, clusterId } = peer
  const isEmpty = clusterId === ''
  // If this node is misplaced, its records may be outdated, so it leaves the decision to the peer. An empty peer has no
  // records to decide by, and would adopt the outdated ones.
  if (cluster.isMisplaced) {
    if (!isEmpty) return null
    return `the empty node ${nodeId} has reached a node that is not at its recorded address, and may be a copy: start another member of the cluster`
  }
  const record = cluster.record(nodeId)
  if (record === undefined || record.peer === peerAddress) return null
  // A copy that was separated from its cluster has forgotten the addresses of its members. An empty node with the id of
  // such a member is meant for the original cluster.
  const isFixed = hasFixedAddress(record) || (isEmpty && record.peer === '')
  return isFixed ? describeMisplaced(nodeId, peerAddress, record.peer) : null
}

/**
 * Returns why a node must not answer a dial that was meant for another member, or null. Without TLS, only this tells that
 * a host at that member's address has passed the handshake on.
 */
export function misdialedReason(
  cluster: OwnCluster,
  dialer: Hello,
  acceptor: Pick<Hello, 'nodeId' | 'peerAddress'>
): string | null {
  const { dialedAddress } = dialer
  if (dialedAddress === '' || dialedAddress === acceptor.peerAddress) return null
  const meant = cluster.memberAt(dialedAddress)
  if (meant === undefined || meant === acceptor.nodeId) return null
  return `node ${dialer.nodeId} has dialed ${meant} at ${dialedAddress}, and has reached ${acceptor.nodeId}: check where that address leads. Another host may be passing its connections on`
}

/**
 * Returns why a cluster must not adopt an empty node that it has dialed, or null. The address of a former member may now
 * belong to a node whose seeds lead to another cluster.
 */
export function foreignSeedReason(cluster: OwnCluster, self: Hello, peer: Hello): string | null {
  const seed = peer.seeds.find((address) => !cluster.knowsAddress(address))
  if (seed === undefined || cluster.id === null) return null
  return `${describe(self)}, which does not know the seed ${seed} of the empty node ${peer.nodeId} at ${peer.peerAddress}. If that node should join this cluster, add ${self.peerAddress} to its seeds`
}

function describe({ nodeId, peerAddress, clusterName, clusterId }: Hello): string {
  return `node ${nodeId} at ${peerAddress} belongs to cluster "${clusterName}" (id ${clusterId})`
}
