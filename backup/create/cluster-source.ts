import type { Hasher } from '../../core/hash.ts'
import type { Plain } from '../../core/protobuf.ts'
import type * as schema from '../../proto/gen/anneal/peer/v1/backup_pb.ts'
import type { Ring } from '../../ring/ring.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Versions } from '../../storage/versions/version.ts'
import type { Summary } from '../format/manifest.ts'

type Message<Kind, Fields> = { readonly kind: Kind } & Plain<Fields>

/** A request from the node that writes a backup to a replica. backup.proto documents every field. */
export type SourceRequest =
  | Message<'sumLeaves', schema.SumLeavesRequest>
  | Message<'readLeaves', schema.ReadLeavesRequest>
  | Message<'listHints', schema.ListHintsRequest>

export type LeavesSummed = Message<'leavesSummed', schema.LeavesSummed>
export type LeavesRead = Message<'leavesRead', schema.LeavesRead>

export type SourceResponse = LeavesSummed | LeavesRead | Message<'hintsListed', schema.HintsListed>

/** The cluster, as the node that writes a backup sees it. */
export interface ClusterSource {
  readonly selfId: string
  /** The `storage.memory` of this node, which limits the size of a pack. */
  readonly memoryBytes: number
  /** Hashes a row for the sum of its leaf, as the replicas do. */
  readonly entryDigest: Hasher
  /** Returns the current ring. */
  ring(): Ring
  /** Learns the drops and properties that a majority knows, as far as the other nodes answer. */
  catchUp(): Promise<unknown>
  /** Returns what a manifest says about the cluster. */
  describe(): Pick<Summary, 'release' | 'cluster' | 'buckets'>
  /** Estimates the size of a full backup from this node's share of the rows. Returns 0 if it has none. */
  estimateBytes(): Promise<number>
  /** Whether the node is in another region. */
  isFar(node: string): boolean
  /** The smallest `w` that the settings or any bucket give as a number; Infinity if all use majorities. */
  smallestWriteQuorum(): number
  /** The fallbacks that may have acknowledged writes to the partition, and are down now. */
  unreachableFallbacks(partition: number): readonly string[]
  /** Pairs each fallback that may hold hints in the partition with the replica that they are for. */
  hintHolders(partition: number): readonly (readonly [holder: string, replica: string])[]
  /** Asks a node, which may be this one. Errors: AnnealError; `not_ready` if the node is down. */
  ask(node: string, request: SourceRequest): Promise<SourceResponse>
  /** Reads a key as a client does, from `r` replicas and their hint holders. */
  read(key: ObjectKey, r: number): Promise<Versions>
  /** Reads a consistent key by a command, which first resolves the intent of an atomic write. It needs a majority. */
  readResolved(key: ObjectKey): Promise<Versions>
}
