import { noBytes } from '../../core/bytes.ts'
import type { ClusterDocument } from '../../ring/cluster-metadata.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import { versionOfRelease02 } from './protocol-versions.ts'
import type { Ping } from './wire/frames.ts'

/** What a heartbeat tells a peer that speaks this version, and what the peer's own is compared with. */
export function digestsFor(
  version: number,
  { digest, wholeDigest, document }: ClusterState
): Pick<Ping, 'documentDigest' | 'bucketsDigest'> {
  if (version < versionOfRelease02) return { documentDigest: wholeDigest, bucketsDigest: noBytes }
  return { documentDigest: digest, bucketsDigest: document.buckets.digest }
}

/** The document as a peer that speaks this version is given it. `bucketNames`: those that the peer has sent, or is to know. */
export function documentFor(
  version: number,
  { document }: ClusterState,
  bucketNames: Iterable<string> = []
): ClusterDocument {
  if (version < versionOfRelease02) return document
  return { ...document, buckets: document.buckets.pick(bucketNames) }
}
