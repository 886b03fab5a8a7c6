import { assert } from '../../../core/assert.ts'
import { ByteWriter, equalBytes, noBytes } from '../../../core/bytes.ts'
import { DecodeError } from '../../../core/errors.ts'
import { digestBytes, hash128 } from '../../../core/hash.ts'
import { keyBytesCeiling, smallMessageBytesMax } from '../../../core/limits.ts'
import { distinct } from '../../../core/lists.ts'
import { sortedByKey } from '../../../core/order.ts'
import { type EncodedRecord, metadataKindName, type RecordKind, Records } from './records.ts'

/** Where the table keeps its rows. The id of a row is `kind/key`. */
export interface TableStorage {
  /** The rows at the start of the node. */
  readonly rows: Iterable<readonly [string, Uint8Array]>
  /** Null deletes a row. Resolves once the changes are durable. */
  write(changes: ReadonlyMap<string, Uint8Array | null>): Promise<void>
  isNearlyFull(): boolean
}

/** This number and `groupOf` are part of the peer protocol. */
const groupCount = 256
/** The last group has the records of the quiet kinds. */
const quietGroup = groupCount - 1
/** A page ends with the record that takes it over this size. */
const pageBytes = smallMessageBytesMax / 2
const defaultValueBytesMax = smallMessageBytesMax / 2
export const metadataId = idOf(metadataKindName, '')

/**
 * The records that every node holds in full: the cluster metadata, bucket properties, access tokens, the history and the
 * times of backups. Each record is a state-based CRDT with the merge of its kind.
 *
 * The records fall into groups by a hash of their ids. Nodes compare one digest, then the digests of the groups, and
 * send only the groups that differ. See docs/decisions/0049-gossiped-table.md.
 */
export class GossipedTable {
  readonly #storage: TableStorage
  readonly #kinds = new Map<string, Records<unknown>>()
  readonly #groups = new Map<number, Group>()
  /** The stored rows of the kinds that are not registered yet. */
  readonly #unclaimed: Map<string, Uint8Array>
  readonly #unwritten = new Map<string, Uint8Array | null>()
  #digests: Record<'groups' | 'whole' | 'urgent', Uint8Array> | null = null
  #persisted = Promise.resolve()
  #state: 'stored' | 'cleared' | 'caughtUp' = 'stored'

  constructor(storage: TableStorage) {
    this.#storage = storage
    this.#unclaimed = new Map(storage.rows)
  }

  /** Adds a kind, with its stored records. Every kind must be registered before the node listens to its peers. */
  register<Value>(kind: RecordKind<Value>): Records<Value> {
    assert(!this.#kinds.has(kind.name), 'a kind of record is registered once')
    const prefix = idOf(kind.name, '')
    const stored = new Map<string, Value>()
    const records: Records<Value> = new Records(kind, stored, (changes) =>
      this.#commit(records, changes)
    )
    this.#kinds.set(kind.name, records)
    for (const [id, value] of this.#unclaimed) {
      if (!id.startsWith(prefix)) continue
      const key = id.slice(prefix.length)
      stored.set(key, kind.decode(value, key))
      this.#index(kind.name, key, value)
      this.#unclaimed.delete(id)
    }
    return records
  }

  /** Resolves once the current records are durable. */
  get persisted(): Promise<void> {
    return this.#persisted
  }

  /** Whether this process has merged all records of one peer. Before that, it may lack a revocation. */
  get hasCaughtUp(): boolean {
    return this.#state === 'caughtUp'
  }

  /** Whether this node has entered a cluster and has not yet fetched its records. */
  get isCleared(): boolean {
    return this.#state === 'cleared'
  }

  noteCaughtUp(): void {
    this.#state = 'caughtUp'
  }

  /** The digest of all records. It is empty if the table is empty. */
  get digest(): Uint8Array {
    return this.#digested().whole
  }

  /** The digest of all records but the quiet ones. */
  get urgentDigest(): Uint8Array {
    return this.#digested().urgent
  }

  /** For each group that has records: its number in one byte, and its digest. */
  get groupDigests(): Uint8Array {
    return this.#digested().groups
  }

  /**
   * Merges the records of a peer. Returns false if one was dropped, for lack of room or because its kind is unknown.
   *
   * Errors: DecodeError, and then nothing is merged.
   */
  merge(records: readonly EncodedRecord[]): boolean {
    const decoded = [...Map.groupBy(records, ({ kind }) => kind)].map(([name, ofKind]) => {
      const known = this.#kinds.get(name)
      return known && { known, values: ofKind.map((record) => decodeRecord(known.kind, record)) }
    })
    return decoded.map((each) => each?.known.merge(each.values)).every(Boolean)
  }

  /** Returns this node's form of each of the records, where that is different. */
  superseding(records: readonly EncodedRecord[]): EncodedRecord[] {
    const found = records.flatMap(({ kind, key, value }) => {
      const id = idOf(kind, key)
      const ours = this.#groups.get(this.#groupOf(kind, id))?.get(id)
      return ours === undefined || equalBytes(ours.value, value) ? [] : [ours]
    })
    return distinct(found)
  }

  /**
   * Returns the next page of the groups that differ from a peer's `groupDigests`. `after` is empty for the first page,
   * and `next` is empty after the last.
   *
   * Errors: DecodeError.
   */
  page(groupDigests: Uint8Array, after: string): { records: EncodedRecord[]; next: string } {
    const theirs = decodeGroupDigests(groupDigests)
    const records: EncodedRecord[] = []
    let room = pageBytes
    for (const [number, group] of sortedByKey(this.#groups)) {
      const prefix = number.toString(16).padStart(2, '0')
      if (prefix < after.slice(0, 2)) continue
      if (equalBytes(group.digest, theirs.get(number) ?? noBytes)) continue
      for (const [id, record] of group.sorted()) {
        if (prefix + id <= after) continue
        records.push(record)
        room -= Buffer.byteLength(id) + record.value.length
        if (room <= 0) return { records, next: prefix + id }
      }
    }
    return { records, next: '' }
  }

  /** Forgets all records but the metadata, because this node enters a cluster. */
  clear(): void {
    for (const [name, records] of this.#kinds) if (name !== metadataKindName) records.clear()
    this.#state = 'cleared'
  }

  /** Writes the row of a record that the caller merges once it is durable. Until then no peer can learn of it. */
  writeAhead({ kind, key, value }: EncodedRecord): Promise<void> {
    return this.#storage.write(new Map([[idOf(kind, key), value]]))
  }

  #commit(records: Records<unknown>, changes: ReadonlyMap<string, Uint8Array | null>): void {
    const { kind } = records
    for (const [key, value] of changes) {
      this.#index(kind.name, key, value)
      if (value !== null && kind.isTransient?.(records.get(key))) continue
      this.#unwritten.set(idOf(kind.name, key), value)
    }
    if (this.#unwritten.size === 0) return
    // The entries of a log stay in memory, and on the other nodes, until the next write.
    if (kind.displaced !== undefined && this.#storage.isNearlyFull()) return
    this.#persisted = this.#storage.write(new Map(this.#unwritten))
    this.#unwritten.clear()
    // The store reports its own failure, which stops the node.
    this.#persisted.catch(() => {})
  }

  #index(kind: string, key: string, value: Uint8Array | null): void {
    const id = idOf(kind, key)
    const number = this.#groupOf(kind, id)
    const group = this.#groups.get(number) ?? new Group()
    group.set(id, value && { kind, key, value })
    if (group.isEmpty) this.#groups.delete(number)
    else this.#groups.set(number, group)
    this.#digests = null
  }

  #groupOf(kind: string, id: string): number {
    return this.#kinds.get(kind)?.kind.isQuiet ? quietGroup : groupOf(id)
  }

  #digested() {
    if (this.#digests !== null) return this.#digests
    const parts = sortedByKey(this.#groups).flatMap(([number, { digest }]) => [
      Uint8Array.of(number),
      digest
    ])
    const groups = Buffer.concat(parts)
    const urgent = hash128(
      this.#groups.has(quietGroup) ? groups.subarray(0, -1 - digestBytes) : groups
    )
    this.#digests = { groups, urgent, whole: groups.length === 0 ? noBytes : hash128(groups) }
    return this.#digests
  }
}

/** The encoded records of one group, by id. */
class Group {
  readonly #records = new Map<string, EncodedRecord>()
  #digest: Uint8Array | null = null

  get isEmpty(): boolean {
    return this.#records.size === 0
  }

  get digest(): Uint8Array {
    if (this.#digest !== null) return this.#digest
    const writer = new ByteWriter()
    for (const [id, { value }] of this.sorted()) writer.string(id).varint(value.length).bytes(value)
    this.#digest = hash128(writer.finish())
    return this.#digest
  }

  get(id: string): EncodedRecord | undefined {
    return this.#records.get(id)
  }

  set(id: string, record: EncodedRecord | null): void {
    if (record === null) this.#records.delete(id)
    else this.#records.set(id, record)
    this.#digest = null
  }

  sorted(): [string, EncodedRecord][] {
    return sortedByKey(this.#records)
  }
}

function idOf(kind: string, key: string): string {
  return `${kind}/${key}`
}

/** The metadata is alone in group 0, so it leads the first page. Other ids are hashed with FNV-1a over UTF-16 code units. */
function groupOf(id: string): number {
  if (id === metadataId) return 0
  let hash = 0x811c9dc5
  for (let i = 0; i < id.length; i++) hash = Math.imul(hash ^ id.charCodeAt(i), 0x01000193)
  return 1 + ((hash >>> 0) % (quietGroup - 1))
}

function decodeRecord<Value>(kind: RecordKind<Value>, { key, value }: EncodedRecord) {
  if (
    Buffer.byteLength(key) > keyBytesCeiling ||
    value.length > (kind.valueBytesMax ?? defaultValueBytesMax)
  ) {
    throw new DecodeError(`a record of the kind ${kind.name} is too large`)
  }
  return [key, kind.decode(value, key)] as const
}

function decodeGroupDigests(bytes: Uint8Array): ReadonlyMap<number | undefined, Uint8Array> {
  const entryBytes = 1 + digestBytes
  if (bytes.length % entryBytes !== 0 || bytes.length > groupCount * entryBytes) {
    throw new DecodeError(`${bytes.length} bytes are not a list of group digests`)
  }
  const digests = new Map<number | undefined, Uint8Array>()
  for (let at = 0; at < bytes.length; at += entryBytes) {
    digests.set(bytes[at], bytes.subarray(at + 1, at + entryBytes))
  }
  return digests
}
