import { ByteWriter, compareBytes } from '../core/bytes.ts'
import { digestBytes, hash128 } from '../core/hash.ts'
import { metadataBucketsMax } from '../core/limits.ts'
import { type BucketRecord, compareBucketRecords, writeBucketRecord } from './bucket-record.ts'
import { mergeRecords } from './merge-records.ts'

/** Part of the peer protocol, as `groupOf` is: two nodes compare the digests of their groups one by one. */
const groupCount = 256

/** Of a record in a message, without the name. */
const recordBytes = 50

type Group = ReadonlyMap<string, BucketRecord>

const emptyGroup: Group = new Map()

/**
 * The records of all buckets, by name. A table never changes: a change makes another one, which shares all groups of
 * records with the table before but the one that changed. So a change costs the same with ten buckets and with ten
 * thousand. What differs between two tables is found by comparing groups: by reference within a node, by digest between
 * nodes.
 */
export class BucketTable implements Iterable<[string, BucketRecord]> {
  static readonly empty = new BucketTable(new Array(groupCount).fill(emptyGroup), 0, 0)

  readonly groups: readonly Group[]
  readonly size: number
  /** Records with properties; the others were taken back to the defaults. */
  readonly configured: number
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
    return BucketTable.empty.#change((group, index) => groups.get(index) ?? group)
  }

  get(name: string): BucketRecord | undefined {
    return this.groups[groupOf(name)]?.get(name)
  }

  /** The records with these names. */
  pick(names: Iterable<string>): BucketTable {
    const records: [string, BucketRecord][] = []
    for (const name of names) {
      const record = this.get(name)
      if (record !== undefined) records.push([name, record])
    }
    return BucketTable.of(records)
  }

  *[Symbol.iterator](): Generator<[string, BucketRecord]> {
    for (const group of this.groups) yield* group
  }

  /**
   * The union, in which the greater of two records under one name stands: commutative, associative, idempotent. Answers
   * this table itself where `other` adds nothing. New records for which there is no room are left out, since no node could
   * read such a table.
   */
  merge(other: BucketTable): BucketTable {
    let room = metadataBucketsMax - this.size
    return this.#change((ours, index) => {
      const theirs = other.groups[index] ?? emptyGroup
      if (theirs === ours || theirs.size === 0) return ours
      return mergeRecords(ours, theirs, compareBucketRecords, () => room-- > 0)
    })
  }

  /** The records that `before` does not have like this, and null for each that only `before` has. */
  changesSince(before: BucketTable): ReadonlyMap<string, BucketRecord | null> {
    const changes = new Map<string, BucketRecord | null>()
    for (const [index, group] of this.groups.entries()) {
      const old = before.groups[index] ?? emptyGroup
      if (group === old) continue
      for (const name of old.keys()) if (!group.has(name)) changes.set(name, null)
      for (const [name, record] of group) if (old.get(name) !== record) changes.set(name, record)
    }
    return changes
  }

  /** Of each group in order, `digestBytes` long. */
  get groupDigests(): Uint8Array {
    return Buffer.concat(this.groups.map(digestOf))
  }

  /** Equal for equal tables and only for those. */
  get digest(): Uint8Array {
    this.#digest ??= hash128(this.groupDigests)
    return this.#digest
  }

  /**
   * For a node with these `groupDigests`: the groups that differ, from the one at `from` on, until they come to
   * about `bytesMax` or more. `next` is where the others begin, 0 where there are none.
   */
  differing(
    theirs: Uint8Array,
    from: number,
    bytesMax: number
  ): { readonly buckets: BucketTable; readonly next: number } {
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

/** FNV-1a over the UTF-16 code units, its upper half folded in: properties are looked up by every request. */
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
