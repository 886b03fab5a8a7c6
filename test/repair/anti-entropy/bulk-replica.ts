import { hash128 } from '../../../core/hash.ts'
import type { SessionReplica } from '../../../repair/anti-entropy/anti-entropy-replica.ts'
import { rowBytes } from '../../../repair/anti-entropy/column-codec.ts'
import type {
  ComparedLeaf,
  PartitionSnapshot,
  PreparedProof,
  RowSlice,
  RowToShip,
  ShippedRow,
  SliceRequest
} from '../../../repair/anti-entropy/session-ports.ts'
import type { ReceiveOutcome } from '../../../repair/ingest/ingest.ts'
import type { SessionFacts } from '../../../repair/tombstones/watermark-facts.ts'
import { leafOf, partitionOf } from '../../../ring/ring-position.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { encodeObject } from '../../../storage/versions/object-codec.ts'
import type { Version, Versions } from '../../../storage/versions/version.ts'
import { makeActor } from '../../../storage/versions/version-vector.ts'

const leafCount = 1024
const bucket = Buffer.from('bulk')

/** Returns the previous value. */
function increase(numbers: Uint32Array, at: number, by: number): number {
  const before = numbers[at] ?? 0
  numbers[at] = before + by
  return before
}

/** The keys and their leaves, shared by all replicas. */
export class Population {
  readonly partitionCount: number
  readonly size: number
  readonly leafStarts: Uint32Array
  readonly members: Uint32Array
  readonly digests: readonly [Buffer, Buffer]

  constructor(size: number, partitionCount: number) {
    this.size = size
    this.partitionCount = partitionCount
    const leaves = new Uint32Array(size)
    const starts = new Uint32Array(partitionCount * leafCount + 1)
    for (let i = 0; i < size; i++) {
      const { ringPosition } = keyOf(bucket, this.#name(i))
      const leaf = leafOf(ringPosition, partitionCount, leafCount)
      leaves[i] = partitionOf(ringPosition, partitionCount) * leafCount + leaf
      increase(starts, (leaves[i] ?? 0) + 1, 1)
    }
    for (let n = 1; n < starts.length; n++) increase(starts, n, starts[n - 1] ?? 0)
    const next = starts.slice()
    const members = new Uint32Array(size)
    for (let i = 0; i < size; i++) members[increase(next, leaves[i] ?? 0, 1)] = i
    this.leafStarts = starts
    this.members = members
    this.digests = [Buffer.alloc(size * 16), Buffer.alloc(size * 16)]
    for (const [generation, digests] of this.digests.entries()) {
      const seed = Buffer.alloc(5)
      for (let i = 0; i < size; i++) {
        seed.writeUInt32BE(i)
        seed[4] = generation
        digests.set(hash128(seed), i * 16)
      }
    }
  }

  #name(i: number): Buffer {
    return Buffer.from(`user:${String(i).padStart(9, '0')}`)
  }

  keyOf(i: number): ObjectKey {
    const name = this.#name(i)
    return keyOf(bucket, name)
  }

  indexOf({ key }: ObjectKey): number {
    return Number(Buffer.from(key).subarray(5).toString())
  }

  membersOf(partition: number, leaf: number): Uint32Array {
    const number = partition * leafCount + leaf
    return this.members.subarray(this.leafStarts[number], this.leafStarts[number + 1])
  }

  /** Returns the only version of a key. Generation 1 supersedes generation 0. */
  versionsOf(i: number, generation: number): Versions {
    // A row that was new to its coordinator has an epoch of its own.
    const node = `node${i % 3}...`
    const first = { actor: makeActor(node, i + 1), counter: i + 1 }
    const second = i + 1 + this.size
    const later = { actor: makeActor(node, second), counter: second }
    const dot = generation === 0 ? first : later
    const causalContext = new Map(generation === 0 ? [] : [[first.actor, first.counter]])
    const value = Buffer.alloc(256, i)
    const version: Version = {
      dot,
      causalContext,
      tombstone: false,
      contentType: 'application/octet-stream',
      meta: [],
      timeMs: 900_000,
      expiresAtMs: 0,
      size: value.length,
      value,
      contentHash: Buffer.alloc(16)
    }
    return [version]
  }
}

let snapshots = 0

/** Only generation 1 has a causal context: format | count | flags | actor 14 | counter | entries. */
function generationOf(object: Uint8Array): number {
  let at = 3 + 14
  while ((object[at] ?? 0) >= 0x80) at++
  return object[at + 1] === 0 ? 0 : 1
}

/** A replica that stores only each row's generation (2 means absent), so that a million rows are cheap. */
export class BulkReplica implements SessionReplica, SessionFacts {
  readonly partitionCount: number
  readonly graceMs = 0
  readonly scope = 'allKeys'
  readonly hasKeyLog = false
  readonly isDropping = false
  readonly facts: SessionFacts = this
  readonly population: Population
  readonly generations: Uint8Array

  constructor(population: Population, generation: number) {
    this.population = population
    this.partitionCount = population.partitionCount
    this.generations = new Uint8Array(population.size).fill(generation)
  }

  async snapshots(partitions: readonly number[]): Promise<readonly PartitionSnapshot[]> {
    return partitions.map((partition) => this.#snapshot(partition))
  }

  #snapshot(partition: number): PartitionSnapshot {
    let keys = 0
    const subtreeRows = new Uint32Array(16)
    const levels: Buffer[] = [Buffer.alloc(leafCount * 16)]
    const leaves = levels[0] ?? Buffer.alloc(0)
    for (let leaf = 0; leaf < leafCount; leaf++) {
      for (const i of this.population.membersOf(partition, leaf)) {
        const digests = this.population.digests[this.generations[i] ?? 0]
        if (digests === undefined) continue
        keys++
        increase(subtreeRows, leaf >> 6, 1)
        for (let b = 0; b < 16; b++) {
          leaves[leaf * 16 + b] = (leaves[leaf * 16 + b] ?? 0) ^ (digests[i * 16 + b] ?? 0)
        }
      }
    }
    for (const fanout of [4, 16, 16]) {
      const below = levels[0] ?? leaves
      const level = Buffer.alloc(below.length / fanout)
      for (let n = 0; n * 16 < level.length; n++) {
        level.set(hash128(below.subarray(n * 16 * fanout, (n + 1) * 16 * fanout)), n * 16)
      }
      levels.unshift(level)
    }
    const node = (level: number, index: number) =>
      (levels[level] ?? leaves).subarray(index * 16, index * 16 + 16)
    return {
      id: ++snapshots,
      partition,
      keys,
      subtreeRows: [...subtreeRows],
      root: node(0, 0),
      node
    }
  }

  async list(partition: number, numbers: readonly number[]): Promise<readonly ComparedLeaf[]> {
    return numbers.map((leaf) => {
      const held = [...this.population.membersOf(partition, leaf)].filter((i) => this.#has(i))
      const entries = held.map((i) => {
        const generation = this.generations[i] ?? 0
        const entryDigest = this.population.digests[generation === 1 ? 1 : 0].subarray(
          i * 16,
          i * 16 + 16
        )
        return {
          key: this.population.keyOf(i),
          versions: this.population.versionsOf(i, generation),
          entryDigest
        }
      })
      return { partition, leaf, entries }
    })
  }

  #has(i: number): boolean {
    return (this.generations[i] ?? 2) < 2
  }

  #row(i: number): ShippedRow {
    const versions = this.population.versionsOf(i, this.generations[i] ?? 0)
    return { key: this.population.keyOf(i), object: encodeObject(versions, 'whole') }
  }

  async readRows(wanted: readonly RowToShip[]): Promise<readonly ShippedRow[]> {
    return wanted.map(({ key }) => this.#row(this.population.indexOf(key)))
  }

  async slice({ partition, leafFrom, leafTo, from, bytesMax }: SliceRequest): Promise<RowSlice> {
    const rows: ShippedRow[] = []
    let bytes = 0
    const { population } = this
    for (let leaf = from === null ? leafFrom : from.readUInt32BE(); leaf < leafTo; leaf++) {
      if (bytes >= bytesMax) {
        const next = Buffer.alloc(4)
        next.writeUInt32BE(leaf)
        return { rows, next }
      }
      for (const i of population.membersOf(partition, leaf)) {
        if (!this.#has(i)) continue
        const row = this.#row(i)
        rows.push(row)
        bytes += rowBytes(row)
      }
    }
    return { rows, next: null }
  }

  /** No writes arrive during these sessions. */
  held(): never[] {
    return []
  }

  async receive(rows: readonly ShippedRow[]): Promise<readonly ReceiveOutcome[]> {
    return rows.map(({ key, object }): ReceiveOutcome => {
      const generation = generationOf(object)
      const i = this.population.indexOf(key)
      if (!this.#has(i) || generation > (this.generations[i] ?? 0)) this.generations[i] = generation
      return { kind: 'taken' }
    })
  }

  async loggedKeys(): Promise<never> {
    throw new Error('this replica has no key log')
  }

  async lookUp(): Promise<never> {
    throw new Error('this replica has no key log')
  }

  noteEqual(): void {}

  isDropped(): boolean {
    return false
  }

  standingOf() {
    return 'trusted' as const
  }
  entryDigest(): Uint8Array {
    throw new Error('no version is absent here')
  }
  collectable(): boolean {
    return false
  }
  isReported(): boolean {
    return true
  }
  isAtOrBelow(): boolean {
    return false
  }
  offers() {
    return []
  }
  knows(): boolean {
    return true
  }
  fact() {
    return null
  }
  learn(): void {}
  async verify(): Promise<number> {
    return 0
  }
  async quarantine(): Promise<void> {}
  async sync(): Promise<void> {}
  unsettled(): readonly number[] {
    return []
  }

  prepareProof({ partitions }: PreparedProof): readonly number[] {
    return partitions
  }
  noteProof({ partitions }: PreparedProof): readonly number[] {
    return partitions
  }
}
