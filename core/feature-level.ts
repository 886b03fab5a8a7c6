/**
 * The highest feature level that this program follows. A release raises it when it adds a record, row or message that the
 * last release does not know, and writes these only once `ClusterState.featureLevel` has reached the new level. See
 * docs/internals/membership.md#feature-levels.
 */
export const latestFeatureLevel = 5
/** This program writes the forms of this level at all times, so `cluster.maxFeatureLevel` cannot be lower. */
export const oldestFeatureLevel = 4
/** From this level on, a token may have the role `metrics`, and the nodes gossip whether they need tokens. */
export const accessRecordsLevel = 5
/** From this level on, a node keeps new large values in files beside LevelDB. */
export const valueFilesLevel = 5
/** From this level on, a replica may answer a listing with a digest of its keys. */
export const listingDigestsLevel = 5
/** From this level on, a request or a bucket may have the quorum `available`. */
export const availableQuorumLevel = 5
/** From this level on, a transaction waits for its keys side by side, its checks may pass its own locks, and it may replace their values. */
export const lockWaitsLevel = 5

/** Says why a node cannot be in a cluster at `level`, and what to do; null if it can. */
export function featureLevelProblem(node: string, levelMax: number, level: number): string | null {
  if (level <= levelMax) return null
  return `the cluster is at feature level ${level}, which never falls, and ${node} follows only level ${levelMax}: run the release of the other members, without a lower cluster.maxFeatureLevel`
}
