import {
  areDifferentClusters,
  type ClusterIdentity,
  shareClusterId
} from '../cluster/cluster-identity.ts'
import type { DataDirectory } from '../cluster/copied-directory.ts'
import type { Greeting } from './codec/handshake-codec.ts'

/** This node's cluster, as the handshake sees it. */
export interface OwnCluster {
  readonly identity: ClusterIdentity
  readonly directory: Pick<DataDirectory, 'greeted' | 'outdatedReason' | 'isOriginalMember'>
  member(id: string): { readonly peer: string } | undefined
  seesAllMembers(): boolean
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
  const own = cluster.identity
  const other = identityOf(peer)
  const both = `${describe(peer, other)}, ${describe(self, own)}`
  const fixSeeds = 'Remove the addresses of one cluster from the seeds of the other'
  if (areDifferentClusters(own, other)) {
    return `${both}: both hold data, so they stay two clusters. ${fixSeeds}; to move a node, start it with an empty data directory`
  }
  if (!other.sealed) {
    if (isNamesake(cluster, peer)) {
      return `${both}: both have a node ${peer.nodeId}, so they stay two clusters. ${fixSeeds}; to make them one, start the nodes of one with empty data directories`
    }
    if (!cluster.directory.isOriginalMember(peer)) return null
    return `${both}, which was started from a copy: an empty node at an address of the original cluster does not join the copy. To add it to the copy, give it another address`
  }
  const member = cluster.member(peer.nodeId)
  if (own.ids.length === 0 || other.ids.length === 0) {
    // Data of release 0.1 has no id, so only membership can tell.
    if (!own.sealed || member !== undefined) return null
    return `${both}, and node ${peer.nodeId} is not a member of the latter: check the seeds; a new node must run the same release`
  }
  // This node may have been down when its own cluster took the first write. Another cluster with
  // the same node ids would accept it as a member.
  const isFellow = shareClusterId(own.ids, other.ids) || member?.peer === peer.peerAddress
  if (isFellow || cluster.seesAllMembers()) return null
  return `${both}: node ${self.nodeId} does not change clusters while members that may hold data are down. ${fixSeeds}`
}

/**
 * Whether an empty peer has the node id of one of our founders, but has met other founders through other seeds. If the two groups
 * pooled their ids, they would still be two clusters, and could no longer tell each other apart.
 */
function isNamesake(cluster: OwnCluster, peer: Greeting): boolean {
  const { nodeId, clusterIds } = peer
  const { ids, sealed } = cluster.identity
  if (sealed || cluster.member(nodeId) === undefined) return false
  const areTwoGroups = ids.length > 1 && clusterIds.length > 1 && !shareClusterId(ids, clusterIds)
  return areTwoGroups && unknownSeedOf(cluster, peer) !== undefined
}

function unknownSeedOf(cluster: OwnCluster, { seeds }: Greeting): string | undefined {
  return seeds.find((address) => !cluster.knowsAddress(address))
}

/**
 * Returns why a cluster with data must not adopt an empty node that it has dialed, or null. The
 * address of a former member may now belong to a node whose seeds lead to another cluster.
 */
export function foreignSeedReason(
  cluster: OwnCluster,
  self: Greeting,
  peer: Greeting
): string | null {
  const own = cluster.identity
  const seed = unknownSeedOf(cluster, peer)
  if (seed === undefined || !own.sealed || shareClusterId(own.ids, peer.clusterIds)) return null
  return `${describe(self, own)}, which does not know the seed ${seed} of the empty node ${peer.nodeId} at ${peer.peerAddress}. If that node should join this cluster, add ${self.peerAddress} to its seeds`
}

/** Why a connection is closed if `isNowForeign`. This happens at the first start of every node that joins. */
export const idsMustBeCompared = 'the cluster ids must be compared again'

/**
 * Whether an open connection may lead to another cluster now that this node has data. The peer
 * may have taken writes too since its greeting.
 */
export function isNowForeign(own: ClusterIdentity, peer: Greeting | null): boolean {
  return peer !== null && areDifferentClusters(own, { ids: peer.clusterIds, sealed: true })
}

export function identityOf(peer: Greeting): ClusterIdentity {
  return { ids: peer.clusterIds, sealed: peer.sealed }
}

function describe(
  { nodeId, peerAddress, clusterName }: Greeting,
  { ids }: ClusterIdentity
): string {
  const place = peerAddress === '' ? '' : ` at ${peerAddress}`
  const id = ids.length === 0 ? 'without an id yet' : `id ${ids[0]}`
  return `node ${nodeId}${place} belongs to cluster "${clusterName}" (${id})`
}
