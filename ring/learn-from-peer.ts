import { areStrangers, shareClusterId } from './cluster-identity.ts'
import { type ClusterMetadata, type Member, mergeMetadata } from './cluster-metadata.ts'

const noMembers: ReadonlyMap<string, Member> = new Map()

/**
 * What a node holds once a peer has sent `theirs`. Null: both have data and are of different clusters, and stay so.
 *
 * Who is a member of a cluster with data is said by its own documents only. Founders without data take themselves for members,
 * and so does a member that comes back with an empty disk: such a node takes over the cluster that it finds. Its buckets go
 * along if it was one of the founders. Otherwise they are dropped: what was tried on a new node must not change the settings
 * of a cluster that it meets.
 */
export function learnFromPeer(
  ours: ClusterMetadata,
  theirs: ClusterMetadata
): ClusterMetadata | null {
  if (areStrangers(ours, theirs)) return null
  if (ours.sealed === theirs.sealed) return mergeMetadata(ours, theirs)
  const [cluster, founder] = ours.sealed ? [ours, theirs] : [theirs, ours]
  if (!shareClusterId(cluster.ids, founder.ids)) return cluster
  return mergeMetadata(cluster, { ...founder, members: noMembers, ids: [] })
}
