import { noBytes } from '../../core/bytes.ts'
import type { ClusterMetadata } from '../../ring/cluster-metadata.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import { versionOfRelease02 } from './protocol-versions.ts'
import type { Ping } from './wire/frames.ts'

/** What a heartbeat tells a peer that speaks this version, and what the peer's own is compared with. */
export function digestsFor(
  version: number,
  cluster: ClusterState
): Pick<Ping, 'metadataDigest' | 'bucketsDigest'> {
  if (version < versionOfRelease02)
    return { metadataDigest: cluster.wholeDigest, bucketsDigest: noBytes }
  return { metadataDigest: cluster.digest, bucketsDigest: cluster.metadata.buckets.digest }
}

/** The document as a peer that speaks this version is given it. `bucketNames`: those that the peer has sent, or is to know. */
export function metadataFor(
  version: number,
  { metadata }: ClusterState,
  bucketNames: Iterable<string> = []
): ClusterMetadata {
  if (version < versionOfRelease02) return metadata
  return { ...metadata, buckets: metadata.buckets.pick(bucketNames) }
}
