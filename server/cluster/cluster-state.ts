import { asBuffer, equalBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { bucketRecordsMax, bucketsMax } from '../../core/limits.ts'
import type { Log } from '../../core/ports.ts'
import type { Layout } from '../../ring/layout.ts'
import { nextVersion } from '../../ring/member.ts'
import type { Replication } from '../../ring/replication.ts'
import type { Ring, RingOptions } from '../../ring/ring.ts'
import { memberIn, ringOf } from '../../ring/topology.ts'
import type { ConflictMode } from '../../storage/versions/version.ts'
import { accessTokenKind, type TokenRecord } from './access/token-record.ts'
import { bucketKind } from './buckets/bucket-record.ts'
import { type ClusterIdentity, mergeClusterIds, shareClusterId } from './cluster-identity.ts'
import {
  type BucketProperties,
  type BucketRecord,
  type ClusterMetadata,
  type Member,
  metadataDigest
} from './cluster-metadata.ts'
import { learnFromPeer } from './learn-from-peer.ts'
import { OwnRecord } from './own-record.ts'
import type { GossipedTable } from './table/gossiped-table.ts'
import type { Records } from './table/records.ts'

interface ClusterStateOptions {
  readonly self: Omit<Member, 'version' | 'state'>
  /** The settings of this node. The replication counts only until the cluster has data. */
  readonly ring: RingOptions
  /** The cluster id that this node contributes if it is a founder. */
  readonly newId: string
  readonly log: Log
  /** Resolves once the change is durable. */
  readonly persist: (metadata: ClusterMetadata) => Promise<void>
}

export const defaultProperties: BucketProperties = {
  conflict: 'siblings',
  ttlSeconds: null,
  r: null,
  w: null
}

/** This node's copy of the cluster metadata, and the ring computed from it. */
export class ClusterState {
  readonly table: GossipedTable
  readonly buckets: Records<BucketRecord>
  readonly tokens: Records<TokenRecord>
  readonly #options: ClusterStateOptions
  #metadata: ClusterMetadata
  #digest: string
  #ring: Ring
  /** The records as `memberIn` describes them. */
  #members: ReadonlyMap<string, Member>
  readonly #ownRecord: OwnRecord
  readonly #listeners: (() => void)[] = []
  readonly #epochListeners: ((next: Ring, layouts: readonly Layout[]) => void)[] = []
  #lastBucket = new Uint8Array()
  #lastMode: ConflictMode | null = null
  #persisted: Promise<void> = Promise.resolve()

  constructor(options: ClusterStateOptions, stored: ClusterMetadata, table: GossipedTable) {
    this.table = table
    this.buckets = table.register(bucketKind)
    this.tokens = table.register(accessTokenKind)
    this.buckets.onChange(() => {
      this.#lastMode = null
    })
    this.#options = options
    const isNew = !stored.sealed && stored.ids.length === 0 && stored.members.size === 0
    this.#metadata = this.#completed(isNew ? { ...stored, ids: [options.newId] } : stored)
    this.#digest = metadataDigest(this.#metadata)
    this.#ring = ringOf(this.#metadata, options.ring)
    this.#members = this.#describeMembers()
    this.#ownRecord = new OwnRecord(options, this)
  }

  /** Calls the listener after every change of the metadata. */
  onChange(listener: () => void): void {
    this.#listeners.push(listener)
  }

  /**
   * Calls the listener before a layout changes the ring, while `ring` is still the old one. Rows that it stages reach
   * the disk before the new metadata.
   */
  beforeNewLayout(listener: (next: Ring, layouts: readonly Layout[]) => void): void {
    this.#epochListeners.push(listener)
  }

  get metadata(): ClusterMetadata {
    return this.#metadata
  }

  get digest(): string {
    return this.#digest
  }

  get ring(): Ring {
    return this.#ring
  }

  /**
   * Whether this node knows neither of data nor of other members. It is new, or damage has destroyed its metadata, so
   * its ring does not show that it is the sole replica.
   */
  get isProvisional(): boolean {
    return !this.#metadata.sealed && this.others.length === 0
  }

  /** Whether the members have ever been changed. Until then, the ring is that of the founders. */
  get hasLayouts(): boolean {
    return this.#metadata.layouts.length > 0
  }

  get foundingReplication(): Replication {
    return this.#metadata.replication ?? this.#options.ring.replication
  }

  get identity(): ClusterIdentity {
    return this.#metadata
  }

  get self(): Member | undefined {
    return this.#members.get(this.#options.self.id)
  }

  /** All nodes that were ever known, sorted by id. */
  get members(): readonly Member[] {
    return [...this.#members.values()]
  }

  /** The other nodes that have neither left nor been removed. */
  get others(): readonly Member[] {
    const { id: ownId } = this.#options.self
    return this.members.filter((member) => member.id !== ownId && isPresent(member))
  }

  /** Whether the node is in no layout and waits for a join. */
  isWaiting(id: string): boolean {
    return this.member(id)?.state === 'joining' && !this.#ring.memberIds.includes(id)
  }

  /** Resolves once the current metadata is durable. */
  get persisted(): Promise<void> {
    return this.#persisted
  }

  member(id: string): Member | undefined {
    return this.#members.get(id)
  }

  /** Empty for an unknown node. Unlike the ring, it tells regions apart with `replication.n` too. */
  readonly regionOf = (id: string): string => this.member(id)?.region ?? ''

  /** Whether the member is in another region. */
  isFar(id: string): boolean {
    return this.member(id)?.region !== this.self?.region
  }

  propertiesOf(bucket: string): BucketProperties {
    return this.buckets.get(bucket)?.properties ?? defaultProperties
  }

  /** Returns the bucket's conflict mode. Caches the last result, because every write asks. */
  conflictModeOf(bucket: Uint8Array): ConflictMode {
    if (this.#lastMode === null || !equalBytes(bucket, this.#lastBucket)) {
      this.#lastBucket = Uint8Array.from(bucket)
      this.#lastMode = this.propertiesOf(asBuffer(bucket).toString()).conflict
    }
    return this.#lastMode
  }

  /** Pools the ids of two founders at the handshake, since a write may arrive before they gossip. */
  meet({ ids, sealed }: ClusterIdentity): void {
    if (this.#metadata.sealed || sealed || this.#metadata.ids.length === 0) return
    this.#replace({ ...this.#metadata, ids: mergeClusterIds(this.#metadata.ids, ids) })
  }

  /** Merges a peer's metadata. Returns false if the peer belongs to another cluster. */
  merge(other: ClusterMetadata): boolean {
    const learned = learnFromPeer(this.#metadata, other)
    if (learned === null) return false
    const hadAnnounced = this.self !== undefined
    const hasJoined = learned.sealed && !this.#metadata.sealed
    // Experiments on a new node must neither give access to a cluster that it joins nor change its buckets.
    if (hasJoined && !shareClusterId(learned.ids, this.#metadata.ids)) this.table.clear()
    this.#replace(learned)
    if (hadAnnounced && hasJoined) this.announceSelf()
    return true
  }

  /** Whether records may pass between this node and a peer with these cluster ids. */
  sharesTableWith(ids: readonly string[]): boolean {
    return shareClusterId(this.#metadata.ids, ids)
  }

  /** Applies a change that this node has made to the metadata. */
  update(changed: ClusterMetadata): void {
    this.#replace(changed)
  }

  /** Creates or updates this node's member record. */
  announceSelf(): void {
    const record = this.#ownRecord.next()
    if (record !== null) this.putMember(record)
  }

  /**
   * Admits one joining node while there are fewer members than replicas, so that no data moves. Only the member with
   * the lowest id admits. If nodes admitted themselves, several could take the last place at once, and some keys would
   * have only empty replicas.
   */
  admitNextMember(isUp: (id: string) => boolean): void {
    if (this.hasLayouts || this.#ring.memberIds[0] !== this.#options.self.id) return
    const waiting = this.others.filter(({ state }) => state === 'joining')
    const next = waiting.find((member) => isUp(member.id) && this.hasRoomFor(member))
    if (next === undefined) return

    this.#options.log.info({ member: next.id }, 'admitted a joining node to the ring')
    this.putMember({ ...next, state: 'normal' })
  }

  /** Whether every member (of the region) would still hold every key with one more member. */
  hasRoomFor({ region }: Pick<Member, 'region'>): boolean {
    const { memberIds, replication } = this.#ring
    if (this.hasLayouts) return false
    if ('n' in replication) return memberIds.length < replication.n
    const copies = replication.regions.get(region)
    // A region without replicas holds no data.
    if (copies === undefined) return true
    return memberIds.filter((id) => this.regionOf(id) === region).length < copies
  }

  /** Whether the cluster has data and admits no more members without a join. */
  get isClosed(): boolean {
    const { replication } = this.#ring
    const regions = 'n' in replication ? [''] : [...replication.regions.keys()]
    return this.#metadata.sealed && !regions.some((region) => this.hasRoomFor({ region }))
  }

  /**
   * Assigns an id to a cluster upgraded from release 0.1. Only the member with the lowest id does so, and only while
   * all others are upgraded and in sync, so there is never a second id.
   */
  assignId(isInSync: (id: string) => boolean): void {
    const { sealed, ids } = this.#metadata
    const [lowest, ...others] = this.#ring.memberIds
    if (!sealed || ids.length > 0 || lowest !== this.#options.self.id) return
    if (others.every(isInSync)) this.#replace({ ...this.#metadata, ids: [this.#options.newId] })
  }

  /** Records that the cluster has data. This is durable before any write staged after the call. */
  seal(): void {
    if (!this.#metadata.sealed) this.#replace({ ...this.#metadata, sealed: true })
  }

  /** Null resets the properties. Errors: `bad_parameter` if there are too many buckets. */
  setBucket(bucket: string, properties: BucketProperties | null): BucketRecord {
    const known = this.buckets.get(bucket)
    if (properties !== null && (known?.properties ?? null) === null) this.#checkRoom(known)
    const version = nextVersion(known?.version ?? 0)
    const record: BucketRecord = { version, writer: this.#options.self.id, properties }
    this.buckets.put(bucket, record)
    return record
  }

  // Limits only local additions; concurrent additions on other nodes are always merged.
  #checkRoom(known: BucketRecord | undefined): void {
    const { size } = this.buckets
    if (size < bucketsMax) return
    const configured = this.buckets.all.filter(({ properties }) => properties !== null).length
    if (configured >= bucketsMax) {
      const problem = `${configured} buckets have properties of their own, which is the limit: reset some to the defaults first`
      throw new AnnealError('bad_parameter', problem)
    }
    if (known === undefined && size >= bucketRecordsMax) {
      const problem = `${size} buckets have had properties of their own, which is the limit: reuse the name of one`
      throw new AnnealError('bad_parameter', problem)
    }
  }

  /** Stores the next version of a member's record. */
  putMember(member: Member): void {
    const members = new Map(this.#metadata.members)
    members.set(member.id, { ...member, version: nextVersion(member.version) })
    this.#replace({ ...this.#metadata, members })
  }

  #replace(changed: ClusterMetadata): void {
    if (changed === this.#metadata) return
    const metadata = this.#completed(changed)
    const digest = metadataDigest(metadata)
    if (digest === this.#digest) return
    const ring = ringOf(metadata, this.#options.ring, this.#ring)
    if (ring !== this.#ring && metadata.layouts.length > 0) {
      for (const listener of this.#epochListeners) listener(ring, metadata.layouts)
    }
    this.#metadata = metadata
    this.#digest = digest
    this.#persisted = this.#options.persist(metadata)
    // The store reports its own failure, which stops the node.
    this.#persisted.catch(() => {})
    this.#ring = ring
    this.#members = this.#describeMembers()
    for (const listener of this.#listeners) listener()
  }

  /** The first write turns the replication setting into a fact. */
  #completed(metadata: ClusterMetadata): ClusterMetadata {
    if (!metadata.sealed || metadata.replication !== null) return metadata
    return { ...metadata, replication: this.#options.ring.replication }
  }

  #describeMembers(): ReadonlyMap<string, Member> {
    const { members, layouts } = this.#metadata
    const sorted = [...members.values()].sort((a, b) => (a.id < b.id ? -1 : 1))
    return new Map(sorted.map((record) => [record.id, memberIn(this.#ring, layouts, record)]))
  }
}

export function isPresent({ state }: Member): boolean {
  return state !== 'removed' && state !== 'left'
}
