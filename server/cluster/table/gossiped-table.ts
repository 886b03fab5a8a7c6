import { assert } from '../../../core/assert.ts'
import { ByteWriter, equalBytes, noBytes } from '../../../core/bytes.ts'
import { DecodeError } from '../../../core/errors.ts'
import { digestBytes, hash128 } from '../../../core/hash.ts'
import { keyBytesCeiling, smallMessageBytesMax } from '../../../core/limits.ts'
import { distinct } from '../../../core/lists.ts'
import { sortedByKey } from '../../../core/order.ts'
import {
  type EncodedRecord,
  metadataKindName,
  type RecordKind,
  Records,
  soleKey
} from './records.ts'

/** Where the table keeps its rows. The id of a row is `kind/key`. */
export interface TableStorage {
  /** The rows at the start of the node. */
  readonly rows: Iterable<readonly [string, Uint8Array]>
  /** Null deletes a row. Resolves once the changes are durable. */
  write(changes: ReadonlyMap<string, Uint8Array | null>): Promise<void>
  isNearlyFull(): boolean
}

/** A part of the records that a peer lacks. */
interface RecordPage {
  readonly records: EncodedRecord[]
  /** The position after which the next page begins. It is empty after the last page, as in the peer message. */
  readonly next: string
}

interface Digests {
  readonly groups: Uint8Array
  readonly whole: Uint8Array
  readonly urgent: Uint8Array
}

/** This number and `groupOf` are part of the peer protocol. */
const groupCount = 256
/** The last group has the records of the quiet kinds. */
const quietGroup = groupCount - 1
/** A page ends with the record that takes it over this size. */
const pageBytes = smallMessageBytesMax / 2
/** The size of one entry in `groupDigests`: the number of a group, and its digest. */
const groupEntryBytes = 1 + digestBytes
const defaultValueBytesMax = smallMessageBytesMax / 2
export const metadataId = idOf(metadataKindName, soleKey)

/**
 * The records that every node holds in full: the cluster metadata, bucket properties, access tokens, the history and the
 * times of backups. Each record is a state-based CRDT with the merge of its kind.
 *
 * The records fall into groups by a hash of their ids. Nodes compare one digest, then the digests of the groups, and
 * send only the groups that differ. See docs/internals/membership.md#gossip.
 */
export class GossipedTable {
  readonly #storage: TableStorage
  readonly #kinds = new Map<string, Records<unknown>>()
  readonly #groups = new Map<number, Group>()
  /** The stored rows of the kinds that are not registered yet. */
  readonly #unclaimed: Map<string, Uint8Array>
  /** The changed rows that have not been handed to the storage yet. Null deletes a row. */
  readonly #unwritten = new Map<string, Uint8Array | null>()
  /** Null until they are needed after a change. */
  #digests: Digests | null = null
  #persisted = Promise.resolve()
  #state: 'stored' | 'cleared' | 'caughtUp' = 'stored'

  constructor(storage: TableStorage) {
    this.#storage = storage
    this.#unclaimed = new Map(storage.rows)
  }

  /** Adds a kind, with its stored records. Every kind must be registered before the node listens to its peers. */
  register<Value>(kind: RecordKind<Value>): Records<Value> {
    assert(!this.#kinds.has(kind.name), 'a kind of record is registered once')
    const prefix = idPrefixOf(kind.name)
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

  /** Records that this process has merged all records of one peer. */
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
    let hasTakenAll = true
    const decoded = new Map<Records<unknown>, (readonly [string, unknown])[]>()
    for (const [name, ofKind] of Map.groupBy(records, ({ kind }) => kind)) {
      const known = this.#kinds.get(name)
      if (known === undefined) {
        hasTakenAll = false
        continue
      }
      const values = ofKind.map((record) => decodeRecord(known.kind, record))
      decoded.set(known, values)
    }
    for (const [known, values] of decoded) {
      const hadRoom = known.merge(values)
      if (!hadRoom) hasTakenAll = false
    }
    return hasTakenAll
  }

  /** Returns this node's records that have the same ids as the given ones, but other values. */
  superseding(records: readonly EncodedRecord[]): EncodedRecord[] {
    const found: EncodedRecord[] = []
    for (const { kind, key, value } of records) {
      const id = idOf(kind, key)
      const ours = this.#groups.get(this.#groupOf(kind, id))?.get(id)
      if (ours !== undefined && !equalBytes(ours.value, value)) found.push(ours)
    }
    return distinct(found)
  }

  /**
   * Returns the next page of the groups that differ from a peer's `groupDigests`. `after` is the `next` of the previous
   * page, or empty for the first. A position is a group's number in two hexadecimal digits, followed by a record's id.
   *
   * Errors: DecodeError.
   */
  page(groupDigests: Uint8Array, after: string): RecordPage {
    const theirs = decodeGroupDigests(groupDigests)
    const records: EncodedRecord[] = []
    let room = pageBytes
    for (const [number, group] of sortedByKey(this.#groups)) {
      const prefix = number.toString(16).padStart(2, '0')
      if (prefix < after.slice(0, 2)) continue
      if (equalBytes(group.digest, theirs.get(number) ?? noBytes)) continue
      for (const [id, record] of group.sorted()) {
        const position = prefix + id
        if (position <= after) continue
        records.push(record)
        room -= Buffer.byteLength(id) + record.value.length
        if (room <= 0) return { records, next: position }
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

  /** Updates the groups after a change of the records, and writes the changed rows. */
  #commit(records: Records<unknown>, changes: ReadonlyMap<string, Uint8Array | null>): void {
    const { kind } = records
    for (const [key, value] of changes) {
      this.#index(kind.name, key, value)
      if (value !== null && kind.isTransient?.(records.get(key))) continue
      this.#unwritten.set(idOf(kind.name, key), value)
    }
    if (this.#unwritten.size === 0) return
    // A nearly full disk is spared the entries of a log. They stay in memory, and on the other nodes, until the next write.
    const isLog = kind.displaced !== undefined
    if (isLog && this.#storage.isNearlyFull()) return
    this.#persisted = this.#storage.write(new Map(this.#unwritten))
    this.#unwritten.clear()
    // The store reports its own failure, which stops the node.
    this.#persisted.catch(() => {})
  }

  /** Puts an encoded value into its group. Null removes the record. */
  #index(kind: string, key: string, value: Uint8Array | null): void {
    const id = idOf(kind, key)
    const number = this.#groupOf(kind, id)
    const group = this.#groups.get(number) ?? new Group()
    group.set(id, value === null ? null : { kind, key, value })
    if (group.isEmpty) this.#groups.delete(number)
    else this.#groups.set(number, group)
    this.#digests = null
  }

  #groupOf(kind: string, id: string): number {
    return this.#kinds.get(kind)?.kind.isQuiet ? quietGroup : groupOf(id)
  }

  #digested(): Digests {
    if (this.#digests !== null) return this.#digests
    const parts = sortedByKey(this.#groups).flatMap(([number, { digest }]) => [
      Uint8Array.of(number),
      digest
    ])
    const groups = Buffer.concat(parts)
    // The quiet group has the highest number, so its entry is the last.
    const quietBytes = this.#groups.has(quietGroup) ? groupEntryBytes : 0
    const urgent = hash128(groups.subarray(0, groups.length - quietBytes))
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
  return idPrefixOf(kind) + key
}

function idPrefixOf(kind: string): string {
  return `${kind}/`
}

/**
 * Returns the group of a record that is not quiet. The metadata is alone in group 0, so it leads the first page. Other ids
 * are hashed with FNV-1a over UTF-16 code units.
 */
function groupOf(id: string): number {
  if (id === metadataId) return 0
  let hash = 0x811c9dc5
  for (let i = 0; i < id.length; i++) hash = Math.imul(hash ^ id.charCodeAt(i), 0x01000193)
  return 1 + ((hash >>> 0) % (quietGroup - 1))
}

function decodeRecord<Value>(
  kind: RecordKind<Value>,
  { key, value }: EncodedRecord
): readonly [string, Value] {
  if (
    Buffer.byteLength(key) > keyBytesCeiling ||
    value.length > (kind.valueBytesMax ?? defaultValueBytesMax)
  ) {
    throw new DecodeError(`a record of the kind ${kind.name} is too large`)
  }
  return [key, kind.decode(value, key)]
}

function decodeGroupDigests(bytes: Uint8Array): ReadonlyMap<number, Uint8Array> {
  if (bytes.length % groupEntryBytes !== 0 || bytes.length > groupCount * groupEntryBytes) {
    throw new DecodeError(`${bytes.length} bytes are not a list of group digests`)
  }
  const digests = new Map<number, Uint8Array>()
  for (let at = 0; at < bytes.length; at += groupEntryBytes) {
    const number = bytes[at]
    assert(number !== undefined, 'an entry begins within the list')
    digests.set(number, bytes.subarray(at + 1, at + groupEntryBytes))
  }
  return digests
}
