import { ByteWriter, compareBytes } from '../../../core/bytes.ts'
import { digestBytes, hash128 } from '../../../core/hash.ts'
import { metadataBucketsMax } from '../../../core/limits.ts'
import { mergeRecords } from '../../../ring/merge-records.ts'
import { type BucketRecord, compareBucketRecords, writeBucketRecord } from './bucket-record.ts'

/** Part of the peer protocol, like `groupOf`. */
const groupCount = 256

/** The approximate encoded size of a record, without its name. */
const recordBytes = 50

type Group = ReadonlyMap<string, BucketRecord>

const emptyGroup: Group = new Map()

/**
 * An immutable map of all bucket records. A change copies one group of records and shares the others. Tables are
 * compared group by group: by reference within a node, by digest between nodes.
 */
export class BucketTable implements Iterable<[string, BucketRecord]> {
  static readonly empty = new BucketTable(new Array(groupCount).fill(emptyGroup), 0, 0)

  readonly groups: readonly Group[]
  readonly size: number
  /** The number of records that have properties. */
  readonly configured: number
  #groupDigests: Uint8Array | null = null
  #digest: Uint8Array | null = null

  private constructor(groups: readonly Group[], size: number, configured: number) {
    this.groups = groups
    this.size = size
    this.configured = configured
  }

  static of(records: Iterable<readonly [string, BucketRecord]>): BucketTable {
    const groups = new Map<number, Map<string, BucketRecord>>()
    for (const [name, record] of records) {
      const index = groupOf(name)
      const group = groups.get(index) ?? new Map()
      groups.set(index, group.set(name, record))
    }
    if (groups.size === 0) return BucketTable.empty
    return BucketTable.empty.#change((group, index) => groups.get(index) ?? group)
  }

  get(name: string): BucketRecord | undefined {
    return this.groups[groupOf(name)]?.get(name)
  }

  pick(names: Iterable<string>): BucketTable {
    const records: [string, BucketRecord][] = []
    for (const name of names) {
      const record = this.get(name)
      if (record !== undefined) records.push([name, record])
    }
    return BucketTable.of(records)
  }

  *[Symbol.iterator](): Generator<[string, BucketRecord]> {
    if (this.size > 0) for (const group of this.groups) yield* group
  }

  /**
   * Keeps the greater record of each bucket; returns `this` if `other` adds nothing. Drops new records beyond the size
   * that nodes can decode.
   */
  merge(other: BucketTable): BucketTable {
    if (other.size === 0) return this
    let room = metadataBucketsMax - this.size
    return this.#change((ours, index) => {
      const theirs = other.groups[index] ?? emptyGroup
      if (theirs === ours || theirs.size === 0) return ours
      return mergeRecords(ours, theirs, compareBucketRecords, () => room-- > 0)
    })
  }

  /** Returns the records that differ from `before`, with null for deleted ones. */
  changesSince(before: BucketTable): ReadonlyMap<string, BucketRecord | null> {
    const changes = new Map<string, BucketRecord | null>()
    if (before === this) return changes
    for (const [index, group] of this.groups.entries()) {
      const old = before.groups[index] ?? emptyGroup
      if (group === old) continue
      for (const name of old.keys()) if (!group.has(name)) changes.set(name, null)
      for (const [name, record] of group) if (old.get(name) !== record) changes.set(name, record)
    }
    return changes
  }

  get groupDigests(): Uint8Array {
    this.#groupDigests ??= Buffer.concat(this.groups.map(digestOf))
    return this.#groupDigests
  }

  get digest(): Uint8Array {
    this.#digest ??= hash128(this.groupDigests)
    return this.#digest
  }

  /**
   * Returns about `bytesMax` of the groups whose digests differ from `theirs`, starting at group `from`. `next` is the
   * start of the next page, or 0.
   */
  differing(
    theirs: Uint8Array,
    from: number,
    bytesMax: number
  ): { readonly buckets: BucketTable; readonly next: number } {
    if (compareBytes(this.groupDigests, theirs) === 0)
      return { buckets: BucketTable.empty, next: 0 }
    let bytes = 0
    let next = 0
    const buckets = BucketTable.empty.#change((empty, index) => {
      const group = this.groups[index] ?? empty
      const at = index * digestBytes
      const digest = theirs.subarray(at, at + digestBytes)
      if (index < from || compareBytes(digestOf(group), digest) === 0) return empty
      if (bytes >= bytesMax) {
        if (next === 0) next = index
        return empty
      }
      for (const name of group.keys()) bytes += name.length + recordBytes
      return group
    })
    return { buckets, next }
  }

  #change(changed: (group: Group, index: number) => Group): BucketTable {
    let { size, configured } = this
    let isSame = true
    const groups = this.groups.map((group, index) => {
      const next = changed(group, index)
      if (next === group) return group
      isSame = false
      size += next.size - group.size
      configured += configuredIn(next) - configuredIn(group)
      return next
    })
    return isSame ? this : new BucketTable(groups, size, configured)
  }
}

function configuredIn(group: Group): number {
  let count = 0
  for (const { properties } of group.values()) if (properties !== null) count++
  return count
}

/** FNV-1a over UTF-16 code units, XOR-folded. It must be cheap: every request calls it. */
function groupOf(name: string): number {
  let hash = 0x811c9dc5
  for (let i = 0; i < name.length; i++) hash = Math.imul(hash ^ name.charCodeAt(i), 0x01000193)
  return (hash ^ (hash >>> 8) ^ (hash >>> 16) ^ (hash >>> 24)) & (groupCount - 1)
}

const digests = new WeakMap<Group, Uint8Array>()

function digestOf(group: Group): Uint8Array {
  const known = digests.get(group)
  if (known !== undefined) return known
  const writer = new ByteWriter()
  for (const [name, record] of [...group].sort(([a], [b]) => (a < b ? -1 : 1))) {
    writeBucketRecord(writer.string(name), record)
  }
  const digest = hash128(writer.finish())
  digests.set(group, digest)
  return digest
}
