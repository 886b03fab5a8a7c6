import { assert } from '../../core/assert.ts'
import { hash128 } from '../../core/hash.ts'
import { mapById } from '../../core/lists.ts'
import { compareById } from '../../core/order.ts'
import type { Layout } from '../../ring/layout.ts'
import { hasFixedAddress, type Member, nextVersion } from '../../ring/member.ts'
import { unnamedRegion } from '../../ring/replication.ts'
import { allPartitions, memberIn, type Ring, ringOf } from '../../ring/ring.ts'
import { firstGeneration, type Generation, storedBucket } from '../../storage/rows/stored-bucket.ts'
import { tokenNeedKind } from './access/token-needs.ts'
import { accessTokenKind, type TokenRecord } from './access/token-record.ts'
import { Absentees } from './buckets/absentees.ts'
import { bucketKind } from './buckets/bucket-kind.ts'
import { checkBucketLimits } from './buckets/bucket-limits.ts'
import {
  type BucketProperties,
  type BucketRecord,
  changedRecord,
  defaultProperties,
  generationIn,
  nextChange,
  recordOf
} from './buckets/bucket-record.ts'
import { KnownGenerations } from './buckets/known-generations.ts'
import { type ClusterMetadata, emptyMetadata, metadataKind } from './cluster-metadata.ts'
import { featureLevelKind } from './feature-level.ts'
import { OwnRecord, type OwnSettings } from './own-record.ts'
import type { GossipedTable } from './table/gossiped-table.ts'
import { type EncodedRecord, isMetadata, type Records, soleKey } from './table/records.ts'
import { TableStanding } from './table/table-standing.ts'

/** The cluster id that an empty node sends in its messages, because Protobuf has no null. */
const noClusterId = ''
/** The peer address in the record of a member whose address is not known. */
const unknownAddress = ''

/** A node that gossips with this one. */
interface Sender {
  readonly id: string
  /** The id of its cluster, or `noClusterId`. */
  readonly clusterId: string
}

/** This node's copy of the gossiped table, and the members and the ring that follow from it. */
export class ClusterState {
  readonly table: GossipedTable
  readonly standing: TableStanding
  readonly absentees: Absentees
  readonly buckets: Records<BucketRecord>
  readonly generations: KnownGenerations
  readonly tokens: Records<TokenRecord>
  readonly tokenNeeds: Records<number>
  readonly featureLevels: Records<number>
  readonly #options: OwnSettings
  readonly #records: Records<ClusterMetadata>
  #metadata: ClusterMetadata
  #encoded: EncodedRecord
  #ring: Ring
  /** The members by id, each with the state that it has in the current ring. */
  #members: ReadonlyMap<string, Member>
  /** See `isInCircle`. Null until it is needed in the current ring. */
  #circle: ReadonlySet<string> | null = null
  readonly #ownRecord: OwnRecord
  readonly #layoutListeners: ((next: Ring, layouts: readonly Layout[]) => void)[] = []

  constructor(options: OwnSettings, table: GossipedTable) {
    this.table = table
    this.buckets = table.register(bucketKind)
    this.generations = new KnownGenerations(this.buckets)
    this.absentees = new Absentees(table, (bucket) => this.bucketRecord(bucket))
    this.tokens = table.register(accessTokenKind)
    this.tokenNeeds = table.register(tokenNeedKind)
    this.featureLevels = table.register(featureLevelKind)
    this.#options = options
    this.#records = table.register(metadataKind)
    this.#metadata = this.#records.get(soleKey) ?? emptyMetadata
    this.#encoded = this.#records.put(soleKey, this.#metadata)
    this.#records.beforeWrite(() => this.#follow(this.#records.get(soleKey) ?? emptyMetadata))
    this.#ring = ringOf(this.#metadata, options.ring)
    this.#members = this.#describeMembers()
    this.#ownRecord = new OwnRecord(options, this)
    this.standing = new TableStanding(options.self.id, this)
  }

  /** Calls the listener after every change of the metadata. */
  onChange(listener: () => void): void {
    this.#records.onChange(listener)
  }

  /**
   * Calls the listener before a layout changes the ring, while `ring` is still the old one. Rows that it stages reach
   * the disk before the new metadata.
   */
  beforeNewLayout(listener: (next: Ring, layouts: readonly Layout[]) => void): void {
    this.#layoutListeners.push(listener)
  }

  /** The cluster id, the member records and the layouts. */
  get metadata(): ClusterMetadata {
    return this.#metadata
  }

  /** The metadata in the form that gossip sends. */
  get metadataRecord(): EncodedRecord {
    return this.#encoded
  }

  /** A hash of the metadata alone, as 32 hexadecimal digits. */
  get digest(): string {
    return hash128(this.#encoded.value).toHex()
  }

  /**
   * The digest that heartbeats compare. Quiet records count only during a membership change, because the new replicas must
   * have them before the former ones leave.
   */
  get heartbeatDigest(): Uint8Array {
    return this.#ring.phase === 'settled' ? this.table.urgentDigest : this.table.digest
  }

  /** The feature level up to which every member understands records, rows and messages. It never falls. */
  get featureLevel(): number {
    return this.featureLevels.get(soleKey) ?? 1
  }

  get ring(): Ring {
    return this.#ring
  }

  /** The id of the cluster. Null while this node is empty: it is new, or has lost its disk or its metadata. */
  get id(): string | null {
    return this.#metadata.id
  }

  /** The layout of the latest membership change, or of the founding. Undefined on an empty node. */
  get newestLayout(): Layout | undefined {
    return this.#metadata.layouts.at(-1)
  }

  /** Whether there has been a membership change since the cluster was founded. */
  get hasChangedMembers(): boolean {
    return hasChanges(this.#metadata)
  }

  /** This node as a member. Undefined until it has announced itself. */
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

  /** Whether this node advertises another peer address than the fixed one in its record. */
  get hasOtherAddress(): boolean {
    const { id, peer } = this.#options.self
    const record = this.#metadata.members.get(id)
    return record !== undefined && hasFixedAddress(record) && record.peer !== peer
  }

  /** Whether the other members expect this node at another address. It has moved, or it is a copy. */
  get isMisplaced(): boolean {
    return this.hasOtherAddress && this.others.length > 0
  }

  /** A message that tells the operator what to do if this node is misplaced. Null if it is not. */
  get misplacedNotice(): string | null {
    if (!this.isMisplaced) return null
    const { id, peer } = this.#options.self
    return `${describeMisplaced(id, peer, this.self?.peer ?? unknownAddress)}. To run a copy as a separate cluster, or if all members have moved, run that command against this node, with --force`
  }

  /** Whether the node is in no layout and waits for a join. */
  isWaiting(id: string): boolean {
    return this.member(id)?.state === 'joining' && !this.#ring.memberIds.includes(id)
  }

  /** Whether the node was removed. It may have gone on alone and changed the members, so its records are ignored. */
  isRemoved(id: string): boolean {
    return this.member(id)?.state === 'removed'
  }

  member(id: string): Member | undefined {
    return this.#members.get(id)
  }

  /**
   * Returns the region in a member's record, or `unnamedRegion` for an unknown node. `Ring.regionOf` differs: it puts all
   * members into one region unless replicas are counted by region.
   */
  readonly regionOf = (id: string): string => this.member(id)?.region ?? unnamedRegion

  /** Whether the member is in another region. */
  readonly isFar = (id: string): boolean => this.member(id)?.region !== this.self?.region

  /**
   * Whether this node does regular background work with the peer. In a large cluster, its *circle* has the replicas and the
   * fallbacks of its own partitions. In a small one, it has every node.
   */
  readonly isInCircle = (id: string): boolean => {
    if (!this.#ring.isLarge) return true
    this.#circle ??= circleOf(this.#ring, this.#options.self.id)
    return this.#circle.has(id)
  }

  propertiesOf(bucket: string): BucketProperties {
    return this.buckets.get(bucket)?.properties ?? defaultProperties
  }

  generationOf(bucket: string): Generation {
    return generationIn(this.buckets.get(bucket))
  }

  /** Returns the `bucket` of the object keys in the bucket's current generation. */
  storedBucketOf(bucket: string): Buffer {
    return storedBucket(bucket, this.generationOf(bucket))
  }

  /** The only cluster that this node may join, if it is a clone that belongs to none yet. Its rows would overwrite those of any other. */
  get clonedFrom(): string | null {
    return this.id === null ? (this.#options.clonedFrom ?? null) : null
  }

  /** Whether this node belongs to a cluster or is a clone, and the id that a peer has sent is that of another cluster. */
  isForeign(clusterId: string): boolean {
    const own = this.id ?? this.clonedFrom
    return own !== null && clusterId !== noClusterId && clusterId !== own
  }

  /** Whether all records may pass between this node and the peer, and not only the metadata. */
  sharesTableWith({ id, clusterId }: Sender): boolean {
    return this.id === clusterId && !this.isRemoved(id)
  }

  /**
   * Merges those records of a peer that this node may take from it. Returns false if the table has dropped one.
   *
   * Errors: DecodeError.
   */
  receive(records: readonly EncodedRecord[], sender: Sender): boolean {
    if (this.isRemoved(sender.id)) return true
    if (this.id === null && this.isForeign(sender.clusterId)) return true
    const admitted = this.sharesTableWith(sender)
      ? records.filter((record) => !this.absentees.isVoid(record, sender.id))
      : records.filter(isMetadata)
    const isEntering = this.id === null && sender.clusterId !== noClusterId && admitted.length > 0
    // A node that has lost only its metadata may hold the access tokens of another cluster.
    if (isEntering) this.table.clear()
    const hadRoom = this.table.merge(admitted)
    if (isEntering) this.announceSelf()
    return hadRoom
  }

  /**
   * Makes this empty node the first member of a new cluster. No peer hears of the cluster before it is durable, so a crash
   * cannot leave a peer in a cluster that its founder has forgotten. All initial members must follow `featureLevel`.
   */
  async found(metadata: ClusterMetadata, featureLevel: number): Promise<void> {
    assert(this.id === null, 'only an empty node founds a cluster')
    await this.standing.noteFounding(this.#options.self.id)
    if (this.id !== null) return
    await this.table.writeAhead(this.#records.encode(soleKey, metadata))
    // If this node has adopted a cluster meanwhile, that write has replaced this one.
    if (this.id !== null) return
    this.standing.trust()
    if (featureLevel > 1) this.featureLevels.put(soleKey, featureLevel)
    this.merge(metadata)
  }

  /** Merges a change that this node has made to the metadata. `table.persisted` says when it is durable. */
  merge(changed: ClusterMetadata): void {
    this.#records.merge([[soleKey, changed]])
  }

  /**
   * Makes this node the first of a new cluster with the same data and members, whose addresses are unknown. All copies of
   * one cluster derive the same id, so they form that cluster together.
   */
  separate(): void {
    const { id: original, members, layouts, staged } = this.#metadata
    assert(original !== null, 'only a member of a cluster separates from it')
    const id = hash128(Buffer.from(`copy of ${original}`)).toHex()
    const unplaced = new Map(
      members.values().map((one) => [one.id, { ...one, peer: unknownAddress }])
    )
    this.#records.overwrite(soleKey, { id, members: unplaced, layouts, staged })
    this.standing.trust()
    this.announceSelf()
    this.#options.log.warn({ original, cluster: id }, 'this node now belongs to a separate cluster')
  }

  /** Creates or updates this node's member record. */
  announceSelf(): void {
    this.#ownRecord.update()
  }

  /** Whether a recovery has gone on without this node, and no member has admitted it again. */
  get isAbsentee(): boolean {
    return this.absentees.has(this.#options.self.id)
  }

  /** Returns the record of a bucket, or that of the first generation if the bucket has none. */
  bucketRecord(bucket: string): BucketRecord {
    return this.buckets.get(bucket) ?? recordOf(firstGeneration)
  }

  /**
   * Sets the named properties of a bucket without asking other nodes. A change of the type needs their agreement, so it must
   * go through a transition instead.
   *
   * Errors: those of `checkBucketLimits`.
   */
  setBucket(
    bucket: string,
    change: Partial<BucketProperties>,
    latest = nextChange(this.bucketRecord(bucket), this.#options.self.id, 0)
  ): BucketRecord {
    const record = changedRecord(this.bucketRecord(bucket), change, latest)
    checkBucketLimits(this.buckets, bucket, record)
    this.buckets.put(bucket, record)
    return record
  }

  /** Stores the next version of a member's record. */
  putMember(member: Member): void {
    const members = new Map(this.#metadata.members)
    members.set(member.id, { ...member, version: nextVersion(member.version) })
    this.merge({ ...this.#metadata, members })
  }

  /** Derives the ring and the members from new metadata. */
  #follow(metadata: ClusterMetadata): void {
    const ring = ringOf(metadata, this.#options.ring, this.#ring)
    if (ring !== this.#ring && hasChanges(metadata)) {
      for (const listener of this.#layoutListeners) listener(ring, metadata.layouts)
    }
    this.#metadata = metadata
    this.#encoded = this.#records.encode(soleKey, metadata)
    this.#ring = ring
    this.#circle = null
    this.#members = this.#describeMembers()
  }

  #describeMembers(): ReadonlyMap<string, Member> {
    const { members, layouts } = this.#metadata
    const sorted = [...members.values()].sort(compareById)
    return mapById(sorted.map((record) => memberIn(this.#ring, layouts, record)))
  }
}

/** Returns the replicas, future replicas and fallbacks of all partitions that the node holds. */
function circleOf(ring: Ring, id: string): ReadonlySet<string> {
  const held = allPartitions(ring).filter((partition) => ring.holds(partition, id))
  return new Set(held.flatMap((one) => [...ring.preferenceList(one), ...ring.pending(one)]))
}

/** Whether the newest layout is later than that of the founding, which has the number 0. */
function hasChanges({ layouts }: ClusterMetadata): boolean {
  const newest = layouts.at(-1)
  return newest !== undefined && newest.number > 0
}

/** Tells the operator what to do about a node that advertises another address than the one in its record. */
export function describeMisplaced(id: string, advertised: string, recorded: string): string {
  const expected = recorded === unknownAddress ? 'an unknown address' : recorded
  return `node ${id} advertises ${advertised}, but its cluster has it at ${expected}. If the node has moved, stop the original and run \`anneal node set ${id} --peer ${advertised}\` against another member`
}

type PresentMember = Member & { readonly state: Exclude<Member['state'], 'removed' | 'left'> }

/** Whether the member has neither left nor been removed. */
export function isPresent(member: Member): member is PresentMember {
  return member.state !== 'removed' && member.state !== 'left'
}
