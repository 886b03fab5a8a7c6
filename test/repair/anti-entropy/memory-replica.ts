import { AnnealError, DecodeError } from '../../../core/errors.ts'
import { createHasher } from '../../../core/hash.ts'
import { sumOf } from '../../../core/lists.ts'
import type { SessionReplica } from '../../../repair/anti-entropy/anti-entropy-replica.ts'
import { rowBytes } from '../../../repair/anti-entropy/column-codec.ts'
import { numberOfLeaf } from '../../../repair/anti-entropy/leaf-content.ts'
import type {
  AbsenceRule,
  ComparedLeaf,
  ComparedRow,
  FactKind,
  FactName,
  FactOffer,
  PartitionSnapshot,
  PreparedProof,
  ProofNote,
  RowSlice,
  RowToShip,
  ShippedRow,
  SliceRequest
} from '../../../repair/anti-entropy/session-ports.ts'
import type { ReceiveOutcome } from '../../../repair/ingest/ingest.ts'
import type { PartitionStanding } from '../../../repair/standings.ts'
import type { SessionFacts } from '../../../repair/tombstones/watermark-facts.ts'
import type { LeafCandidates } from '../../../storage/merkle/leaf-listing.ts'
import { MerkleTrees } from '../../../storage/merkle/merkle-trees.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { keyOf as objectKeyOf } from '../../../storage/rows/object-key.ts'
import { type BucketType, modeOf, storedBucket } from '../../../storage/rows/stored-bucket.ts'
import { merge } from '../../../storage/versions/merge.ts'
import { decodeForeignObject, encodeObject } from '../../../storage/versions/object-codec.ts'
import {
  hashContent,
  hashObject,
  keptUntilMs,
  type Version,
  type Versions
} from '../../../storage/versions/version.ts'
import { compareDots, type Dot, makeActor } from '../../../storage/versions/version-vector.ts'

const hasher = await createHasher(16, Buffer.alloc(32, 7))

export const tableName: FactName = 'aa'.repeat(8)
const tableContent = Buffer.from('the table')

export function keyOf(bucket: string, key: string, type: BucketType = 'siblings'): ObjectKey {
  return objectKeyOf(storedBucket(bucket, { number: 0, type }), Buffer.from(key))
}

let counter = 0

/** Returns a new version that supersedes `overwrites`. */
export function version(
  node: string,
  overwrites: Versions = [],
  more: Partial<Version> = {}
): Version {
  const causalContext = new Map<string, number>()
  for (const { dot, causalContext: older } of overwrites) {
    for (const [actor, n] of [...older, [dot.actor, dot.counter] as const]) {
      causalContext.set(actor, Math.max(causalContext.get(actor) ?? 0, n))
    }
  }
  const dot = { actor: makeActor(node.padEnd(8, '.'), 1), counter: ++counter }
  const value = more.tombstone === true ? null : (more.value ?? Buffer.from(`value ${counter}`))
  const payload = {
    tombstone: false,
    contentType: '',
    meta: [],
    timeMs: 1000,
    expiresAtMs: 0,
    ...more,
    size: value?.length ?? 0,
    value
  }
  return { ...payload, dot, causalContext, contentHash: hashContent(dot, payload) }
}

interface HeldRow {
  readonly key: ObjectKey
  versions: Versions
  objectHash: Uint8Array
}

/** An in-memory replica with real hash trees. A test may change its rows during a session. */
export class MemoryReplica implements SessionReplica, SessionFacts {
  readonly partitionCount: number
  readonly graceMs = 0
  readonly scope = 'allKeys'
  hasKeyLog = false
  readonly isDropping = false
  /** The keys that its log names. A test decides which ones they are. */
  readonly logged: ObjectKey[] = []
  readonly facts: SessionFacts = this
  readonly trees: MerkleTrees
  readonly #leaves = new Map<number, Map<string, HeldRow>>()
  readonly proofs: ProofNote[] = []
  readonly prepared: PreparedProof[] = []
  /** Partitions in which every session finds corrupt rows. */
  readonly damaged = new Set<number>()
  /** The prepared proofs that would survive a crash. */
  durablyPrepared: readonly PreparedProof[] = []
  readonly syncedRows: { rows: number } = { rows: -1 }
  readonly learned: FactOffer[] = []
  readonly contents = new Map<string, Uint8Array>([[`table ${tableName}`, tableContent]])
  readonly quarantined: { key: ObjectKey; dots: readonly Dot[] }[] = []
  /** Partitions whose trees were recomputed, in order. */
  readonly verified: number[] = []
  /** The number of ingested rows. */
  received = 0
  size = 0
  standing: PartitionStanding = 'trusted'
  /** Overrides the outcome of an incoming row. Null merges it. */
  judge: (row: ShippedRow) => ReceiveOutcome | null = () => null
  /** In these tests, both replicas have the same watermark. */
  watermark: FactName | null = null
  covered: (version: Version) => boolean = () => false
  reported: (dot: Dot) => boolean = () => true
  /** Lets a test interfere at each call of a session. */
  onCall: (name: string) => void = () => {}

  constructor(partitionCount = 16) {
    this.partitionCount = partitionCount
    this.trees = new MerkleTrees({ partitions: partitionCount, hasher, filterBytes: 2 ** 20 })
  }

  put(key: ObjectKey, arriving: Versions): void {
    const leaf = this.#leafOf(key)
    const held = leaf.get(key.id)
    const versions = merge(held?.versions ?? [], arriving, modeOf(key))
    this.set(key, versions)
  }

  set(key: ObjectKey, versions: Versions): void {
    const leaf = this.#leafOf(key)
    const held = leaf.get(key.id)
    const objectHash = hashObject(versions)
    this.trees.change(key, held?.objectHash ?? null, versions.length === 0 ? null : objectHash)
    if (versions.length === 0) leaf.delete(key.id)
    else leaf.set(key.id, { key, versions, objectHash })
    this.size += (versions.length === 0 ? 0 : 1) - (held === undefined ? 0 : 1)
  }

  get(key: ObjectKey): Versions {
    return this.#leafOf(key).get(key.id)?.versions ?? []
  }

  keys(): ObjectKey[] {
    return [...this.#leaves.values()].flatMap((leaf) => [...leaf.values()].map(({ key }) => key))
  }

  roots(): string[] {
    const partitions = Array.from({ length: this.partitionCount }, (_, p) => p)
    return partitions.map((p) => Buffer.from(this.trees.root(p)).toString('hex'))
  }

  async snapshots(partitions: readonly number[]): Promise<readonly PartitionSnapshot[]> {
    this.onCall('snapshots')
    return partitions.map((partition) => this.trees.snapshot(partition))
  }

  async verify(partition: number, _giveWay: () => Promise<void>): Promise<number> {
    this.onCall('verify')
    this.verified.push(partition)
    return this.trees.keysIn(partition)
  }

  async list(partition: number, leaves: readonly number[]): Promise<readonly ComparedLeaf[]> {
    this.onCall('list')
    return leaves.map((leaf) => ({ partition, leaf, entries: this.#listed(partition, leaf) }))
  }

  #listed(partition: number, leaf: number): ComparedRow[] {
    const rows = [...(this.#leaves.get(partition * 1024 + leaf)?.values() ?? [])]
    rows.sort((a, b) => Buffer.compare(a.key.row, b.key.row))
    return rows.map(({ key, versions, objectHash }) => {
      return { key, versions, entryDigest: this.entryDigest(key, objectHash) }
    })
  }

  entryDigest(key: ObjectKey, objectHash: Uint8Array): Uint8Array {
    return this.trees.entryDigest(key.row, objectHash)
  }

  held(key: ObjectKey): Versions {
    return this.get(key)
  }

  async readRows(wanted: readonly RowToShip[]): Promise<readonly (ShippedRow | null)[]> {
    this.onCall('read')
    return wanted.map(({ key, dots }) => {
      const held = this.get(key)
      const isWanted = ({ dot }: Version) => dots.some((d) => compareDots(d, dot) === 0)
      const versions = held.filter(isWanted)
      return versions.length === 0 ? null : { key, object: encodeObject(versions, 'whole') }
    })
  }

  async slice(request: SliceRequest): Promise<RowSlice> {
    this.onCall('slice')
    const { partition, leafFrom, leafTo, from, bytesMax, absence } = request
    const rows: ShippedRow[] = []
    let bytes = 0
    const first = from === null ? leafFrom : this.trees.leafOf({ row: from }).leaf
    for (let leaf = first; leaf < leafTo; leaf++) {
      for (const { key, versions } of this.#listed(partition, leaf)) {
        if (from !== null && Buffer.compare(key.row, from) < 0) continue
        if (bytes >= bytesMax) return { rows, next: key.row }
        const kept = versions.filter((v) => !this.collectable(partition, v, absence))
        if (kept.length === 0) continue
        const row = { key, object: encodeObject(kept, 'whole') }
        rows.push(row)
        bytes += rowBytes(row)
      }
    }
    return { rows, next: null }
  }

  async loggedKeys(
    ...[, { partition, leaves }, bytesMax]: Parameters<SessionReplica['loggedKeys']>
  ) {
    const byLeaf = Map.groupBy(this.logged, (key) => numberOfLeaf(this.trees.leafOf(key)))
    let bytes = 0
    return leaves
      .map((leaf) => byLeaf.get(numberOfLeaf({ partition, leaf })) ?? [])
      .filter((keys) => {
        bytes += sumOf(keys, ({ row }) => row.length)
        return bytes <= bytesMax
      })
  }

  async lookUp(leaves: readonly LeafCandidates[]): Promise<readonly ComparedLeaf[]> {
    this.onCall('lookUp')
    return leaves.map(({ partition, leaf, candidates }) => {
      const ids = new Set(candidates.map(({ id }) => id))
      const rows = this.#listed(partition, leaf)
      const { entries = [], others = [] } = Object.groupBy(rows, ({ key }) =>
        ids.has(key.id) ? 'entries' : 'others'
      )
      const remainder = hasher(...others.map(({ entryDigest }) => entryDigest))
      return { partition, leaf, candidates, entries, remainder }
    })
  }

  noteEqual(): void {}

  isDropped(): boolean {
    return false
  }

  standingOf(): PartitionStanding {
    return this.standing
  }

  async receive(
    rows: readonly ShippedRow[],
    _peer: string,
    _isWanted: () => boolean
  ): ReturnType<SessionReplica['receive']> {
    this.onCall('receive')
    return rows.map((row): ReceiveOutcome => {
      const judged = this.judge(row)
      if (judged !== null) return judged
      this.received++
      this.put(row.key, decodeForeignObject(row.object))
      return { kind: 'taken' }
    })
  }

  async quarantine(key: ObjectKey, dots: readonly Dot[]): Promise<void> {
    this.quarantined.push({ key, dots })
    const isQuarantined = ({ dot }: Version) => dots.some((d) => compareDots(d, dot) === 0)
    this.set(
      key,
      this.get(key).filter((v) => !isQuarantined(v))
    )
  }

  async sync(): Promise<void> {
    this.onCall('sync')
    this.syncedRows.rows = this.received
    this.durablyPrepared = [...this.prepared]
  }

  collectable(_: number, version: Version, rule: AbsenceRule): boolean {
    const isKnown = this.watermark !== null || rule.watermark !== null
    return isKnown && rule.nowMs >= keptUntilMs(version, rule.graceMs) && this.covered(version)
  }

  isReported(_: FactName, __: number, dot: Dot): boolean {
    return this.reported(dot)
  }

  isAtOrBelow(): boolean {
    return false
  }

  offers(partitions: readonly number[]): readonly FactOffer[] {
    return this.watermark === null ? [] : [{ kind: 'watermark', name: this.watermark, partitions }]
  }

  knows({ kind, name }: FactOffer): boolean {
    return this.contents.has(`${kind} ${name}`)
  }

  fact(kind: FactKind, name: FactName): Uint8Array | null {
    return this.contents.get(`${kind} ${name}`) ?? null
  }

  learn(offer: FactOffer, content: Uint8Array): void {
    if (content.length === 0) throw new DecodeError('an empty fact')
    this.learned.push(offer)
    this.contents.set(`${offer.kind} ${offer.name}`, Buffer.from(content))
  }

  unsettled(): readonly number[] {
    return []
  }

  prepareProof(prepared: PreparedProof): readonly number[] {
    this.onCall('prepareProof')
    const partitions = prepared.partitions.filter((partition) => !this.damaged.has(partition))
    this.prepared.push({ ...prepared, partitions })
    return partitions
  }

  noteProof(note: ProofNote): readonly number[] {
    this.onCall('noteProof')
    if (this.syncedRows.rows < this.received) {
      throw new AnnealError('internal', 'a proof is noted before the rows are on disk')
    }
    const partitions = note.partitions.filter((partition) => !this.damaged.has(partition))
    this.proofs.push({ ...note, partitions })
    return partitions
  }

  #leafOf(key: ObjectKey): Map<string, HeldRow> {
    const { partition, leaf } = this.trees.leafOf(key)
    const number = partition * 1024 + leaf
    const rows = this.#leaves.get(number) ?? new Map<string, HeldRow>()
    this.#leaves.set(number, rows)
    return rows
  }
}

/** Returns a replica with the keys `key 0`, `key 1` and so on in bucket `b`. */
export function replicaWith(rows: number): MemoryReplica {
  const side = new MemoryReplica()
  for (let i = 0; i < rows; i++) side.set(keyOf('b', `key ${i}`), [version('n1')])
  return side
}
