import type { Hasher } from '../../core/hash.ts'
import type { Ring } from '../../ring/ring.ts'
import type { SourceRequest, SourceResponse } from '../../server/peers/codec/frames.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Versions } from '../../storage/versions/version.ts'
import type { Summary } from '../format/manifest.ts'

/** The cluster, as the node that writes a backup sees it. */
export interface ClusterSource {
  readonly selfId: string
  readonly entryDigest: Hasher
  ring(): Ring
  describe(): Pick<Summary, 'release' | 'cluster' | 'buckets'>
  /** Whether the node is in another region. */
  isFar(node: string): boolean
  /** Pairs each fallback that may hold hints in the partition with the replica that they are for. */
  hintHolders(partition: number): readonly (readonly [holder: string, replica: string])[]
  /** Asks a node, which may be this one. Errors: AnnealError; `not_ready` if the node is down. */
  ask(node: string, request: SourceRequest): Promise<SourceResponse>
  /** Reads a key as a client does, from `r` replicas and their hint holders. */
  read(key: ObjectKey, r: number): Promise<Versions>
}
