import { areDifferentClusters, shareClusterId } from './cluster-identity.ts'
import { type ClusterMetadata, mergeMetadata } from './cluster-metadata.ts'

/**
 * Returns the metadata that a node holds after a peer has sent `theirs`, or null if the two hold
 * data of different clusters.
 *
 * Only sealed metadata says who is a member of a cluster with data, because every node with an
 * empty directory considers itself a founder. Such a node adopts the sealed metadata. It keeps its
 * buckets only if it was a founder of that cluster: experiments on a new node must not change the
 * settings of a cluster that it joins.
 */
export function learnFromPeer(
  ours: ClusterMetadata,
  theirs: ClusterMetadata
): ClusterMetadata | null {
  if (areDifferentClusters(ours, theirs)) return null
  const lackIds = ours.ids.length === 0 || theirs.ids.length === 0
  if (ours.sealed === theirs.sealed) {
    const merged = mergeMetadata(ours, theirs)
    // Release 0.1 passes on members but not ids. Founders that met through it would seal different
    // ids and then refuse each other, so they drop theirs and get one after the upgrade.
    return lackIds && !merged.sealed ? { ...merged, ids: [] } : merged
  }
  const [cluster, empty] = ours.sealed ? [ours, theirs] : [theirs, ours]
  const isFounder = lackIds
    ? [...empty.members.keys()].some((id) => cluster.members.has(id))
    : shareClusterId(cluster.ids, empty.ids)
  return isFounder ? { ...cluster, buckets: cluster.buckets.merge(empty.buckets) } : cluster
}
