/** What watches need from the node that runs them. `server/node/open-watches.ts` connects these interfaces to its parts. */

import type { IncarnationArchives } from '../../repair/tombstones/incarnation-archives.ts'
import type { WatermarkVector } from '../../repair/tombstones/watermark-vector.ts'
import type { Quorum } from '../../ring/quorum.ts'
import type { QuorumSpec } from '../../ring/replication.ts'
import type { Ring } from '../../ring/ring.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Row } from '../../storage/rows/row-codec.ts'
import type { Generation } from '../../storage/rows/stored-bucket.ts'
import type { Versions } from '../../storage/versions/version.ts'
import type {
  KeyView,
  RequestOptions,
  StableReadOptions,
  StableView
} from '../data/data-request.ts'
import type { Peers } from '../peers/peers.ts'
import type { Hold } from '../process/fair-share.ts'
import type { PageRequest } from '../quorum/list/listing-round.ts'
import type { KeyPage } from '../quorum/list/listings.ts'

/** The cluster, as this node currently knows it. */
export interface WatchedCluster {
  /** The id of this node. */
  readonly selfId: string
  /** Null while this node belongs to no cluster. */
  id(): string | null
  ring(): Ring
  /** The other nodes that have neither left nor been removed. */
  otherIds(): readonly string[]
  replicasOf(key: ObjectKey): readonly string[]
  quorumOf(spec: QuorumSpec, partition: number): Quorum
  generationOf(bucket: string): Generation
  /** The bucket's era, which changes when its data is restored. */
  eraOf(bucket: string): number
  /** Whether the tombstone of a delete beyond this watermark and time may have been collected. */
  hasCollectedAfter(bucket: Uint8Array, watermark: WatermarkVector, timeMs: number): boolean
  /** Fetches the gossiped table of every other node, and names the nodes that did not answer. Never rejects. */
  fetchRecords(timeoutMs: number): Promise<{ readonly unreached: readonly string[] }>
  /** Calls the listener after every change of the members or the ring. */
  onChange(listener: () => void): void
  /** Calls the listener after every change of a bucket's properties. */
  onBucketChange(listener: () => void): void
}

/** The links to the other nodes, and the failure detector. */
export type WatchPeers = Pick<Peers, 'ask' | 'isRunning' | 'upForMs'>

/** Hears of the writes to this node's replica. */
export interface WriteListener {
  readonly onRowChange: (key: ObjectKey, before: Row | null, after: Row | null) => void
  readonly onHint: (key: ObjectKey) => void
}

/** This node's own replica, as a source of notices. */
export interface WatchedReplica {
  /** The archives in which a decoded watermark looks up ended incarnations. */
  readonly archives: IncarnationArchives
  /** Replaces the listener. With null, a write does no work for watches. */
  setListener(listener: WriteListener | null): void
  /** The writes that have reached all replicas of the partition. */
  watermarkOf(partition: number): WatermarkVector
  /** See `Collection.expiredBeforeMs`. */
  expiredBeforeMs(): number
}

/** The row on this node's disk that holds the bookmarks. */
export interface BookmarkRow {
  /** The incarnation under which this process has opened the database, as a latin1 string. It is random. */
  readonly incarnation: string
  /** Null if the row was never written. */
  read(): Uint8Array | null
  /** Whether the disk has room for a write. */
  hasRoom(): boolean
  /** Resolves once the content is on disk. */
  write(content: Uint8Array): Promise<void>
}

/** The coordinated reads that tell a watch what a changed key now holds. Their errors are those of `DataService`. */
export interface WatchedData {
  /** `limits.maxKeyBytes`. */
  readonly keyBytesMax: number
  /** `replication.sloppy`: whether a read may count the answers of fallbacks. */
  readonly allowsFallbacks: boolean
  /** Errors: `bad_key`. */
  checkBucketName(bucket: string): void
  /** Returns the key in the bucket's current generation. Errors: `bad_key`. */
  checkKey(bucket: string, key: string): ObjectKey
  get(bucket: string, key: string, options: RequestOptions): Promise<KeyView>
  /** Reads a state of the key that no later read at this quorum goes back behind. */
  getStable(key: ObjectKey, options: StableReadOptions): Promise<StableView>
  /** Shows the versions that a page has brought, as `getStable` would. */
  show(key: ObjectKey, versions: Versions): KeyView | Promise<KeyView>
  /** Lists one page of keys, within the default time limit of a request. */
  page(request: Omit<PageRequest, 'timeoutMs'>): Promise<KeyPage>
  /** Returns an empty hold on memory. It counts against the request, or without a request against the node itself. */
  holdFor(request: Hold | undefined): Hold
}
