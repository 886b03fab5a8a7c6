import { areDifferentClusters } from './cluster-identity.ts'
import { type ClusterMetadata, mergeMetadata } from './cluster-metadata.ts'

/**
 * Returns the metadata that a node holds after a peer has sent `theirs`, or null if the two hold
 * data of different clusters.
 *
 * Only sealed metadata says who is a member of a cluster with data, because every node with an
 * empty directory considers itself a founder. Such a node adopts the sealed metadata.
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
  return ours.sealed ? ours : theirs
}
