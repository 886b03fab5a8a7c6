import { areStrangers, type ClusterIdentity, shareClusterId } from '../../ring/cluster-identity.ts'
import type { Greeting } from './wire/handshake-codec.ts'

/** What a handshake asks of the cluster that this node is of. */
export interface OwnCluster {
  readonly identity: ClusterIdentity
  /** Undefined where the node is no member. */
  member(id: string): { readonly peer: string } | undefined
  /** All other members are up, or there are none. */
  seesAllMembers(): boolean
}

/**
 * Why the peer is not accepted, although it has the name and the secret of this cluster: it holds the data of another one.
 * Null where it does not. Data of release 0.1 has no id; it is known by the members, which the node then has to be one of.
 */
export function foreignClusterReason(
  cluster: OwnCluster,
  self: Greeting,
  peer: Greeting
): string | null {
  const own = cluster.identity
  const other = identityOf(peer)
  if (areStrangers(own, other)) {
    return `${describe(peer, other)}, ${describe(self, own)}: both hold data, so they stay two clusters. Take the addresses of one out of the seeds of the other; to move a node, start it with an empty data directory`
  }
  const haveIds = own.ids.length > 0 && other.ids.length > 0
  if (haveIds && wouldLeave(cluster, peer)) {
    return `${describe(peer, other)}, ${describe(self, own)}, of which some members are down: it takes over another cluster only where all of them are known to have no data. Take the addresses of one cluster out of the seeds of the other`
  }
  if (haveIds || !own.sealed || !other.sealed || cluster.member(peer.nodeId) !== undefined) {
    return null
  }
  return `${describe(peer, other)} and is no member of that of node ${self.nodeId}, ${named(self.clusterName, own)}: check the seeds; a new node has to run the same release`
}

/**
 * A node without data takes over the cluster that it finds. If it was a member when its cluster got the first data, and was down,
 * it has to find that one: another one with a member of its id would take it for that member. It goes along with a fellow member
 * that has taken over a cluster.
 */
function wouldLeave(
  cluster: OwnCluster,
  { nodeId, peerAddress, clusterIds, sealed }: Greeting
): boolean {
  if (cluster.identity.sealed || !sealed) return false
  const isFellow = cluster.member(nodeId)?.peer === peerAddress
  return !isFellow && !shareClusterId(cluster.identity.ids, clusterIds) && !cluster.seesAllMembers()
}

/**
 * Whether a connection that was agreed on before this node had data leads to another cluster now. The peer may have data by
 * now, too, whatever it said then: two clusters whose nodes have the same ids would take each other's writes.
 */
export function isNowForeign(own: ClusterIdentity, peer: Greeting | null): boolean {
  return peer !== null && areStrangers(own, { ids: peer.clusterIds, sealed: true })
}

/** Release 0.1 does not say whether it has data. */
export function identityOf({
  clusterIds,
  sealed,
  latestProtocolVersion
}: Greeting): ClusterIdentity {
  return { ids: clusterIds, sealed: sealed || latestProtocolVersion === 0 }
}

function describe(
  { nodeId, peerAddress, clusterName }: Greeting,
  cluster: ClusterIdentity
): string {
  const place = peerAddress === '' ? '' : ` at ${peerAddress}`
  return `node ${nodeId}${place} belongs to cluster ${named(clusterName, cluster)}`
}

function named(name: string, { ids: [id] }: ClusterIdentity): string {
  return `"${name}" (${id === undefined ? 'without an id yet' : `id ${id}`})`
}
