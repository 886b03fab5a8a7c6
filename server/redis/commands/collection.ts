/**
 * Hashes, sets and sorted sets. Each is stored as one JSON array under its own content type, so HTTP, the dashboard and an
 * export show it as it is. docs/reference/redis-values.md describes the format.
 */

import { isUtf8 } from 'node:buffer'
import { assert } from '../../../core/assert.ts'
import { latin1Bytes } from '../../../core/bytes.ts'
import {
  type BytesJson,
  type CollectionType,
  collectionForms,
  collectionTypeOf,
  type ItemsJson,
  parseCollection
} from '../../../core/collection-json.ts'
import { sumOf } from '../../../core/lists.ts'
import { compareText } from '../../../core/order.ts'
import { SortedList } from './sorted-list.ts'

/** What a member maps to, by the name that TYPE replies. */
export interface Payloads {
  hash: string
  set: null
  zset: number
}

export type Entry<T extends CollectionType> = readonly [member: string, payload: Payloads[T]]

interface Format<T extends CollectionType> {
  toJson(entry: Entry<T>): unknown
  fromJson(item: ItemsJson[T]): Entry<T>
}

const formats: { readonly [T in CollectionType]: Format<T> } = {
  hash: {
    toJson: (entry) => entry.map(bytesToJson),
    fromJson: ([field, value]) => [bytesFromJson(field), bytesFromJson(value)]
  },
  set: {
    toJson: ([member]) => bytesToJson(member),
    fromJson: (item) => [bytesFromJson(item), null]
  },
  zset: {
    toJson: ([member, score]) => [
      bytesToJson(member),
      Number.isFinite(score) ? score : String(score)
    ],
    fromJson: ([member, score]) => [bytesFromJson(member), Number(score)]
  }
}

/** An entry with its JSON, so that a list of commands encodes each entry at most once. */
interface Item<T extends CollectionType> {
  readonly entry: Entry<T>
  /** The score in a sorted set. In a hash or a set, it is a number that grows with each new member. */
  readonly order: number
  /** Null until it is needed. A read never needs it. */
  json: string | null
}

type SortedItems<T extends CollectionType> = SortedList<Item<T>, Item<CollectionType>>

/** A hash, a set or a sorted set in memory. Its members, and the values of a hash, are byte strings. */
export class Collection<T extends CollectionType = CollectionType> {
  readonly type: T
  readonly #items = new Map<string, Item<T>>()
  /** The encoded size: a bracket, and each item with the comma or bracket after it. It is null until the first `put`. */
  #bytes: number | null = null
  /** Null until a command needs the order. From then on, each change keeps it. */
  #ordered: SortedItems<T> | null = null
  #nextOrder = 0

  constructor(type: T) {
    this.type = type
  }

  /** Decodes a stored value. Returns null if it is not a valid collection, which an import or an earlier release may have stored. */
  static decode(contentType: string, bytes: Uint8Array): Collection | null {
    const type = collectionTypeOf(contentType)
    return type === undefined ? null : Collection.#decodeAs(type, bytes)
  }

  static #decodeAs<T extends CollectionType>(type: T, bytes: Uint8Array): Collection<T> | null {
    const items = parseCollection(type, bytes)
    if (items === null) return null
    const collection = new Collection(type)
    for (const item of items) {
      const entry = formats[type].fromJson(item)
      collection.#items.set(entry[0], collection.#itemOf(entry, collection.#items.get(entry[0])))
    }
    return collection
  }

  get contentType(): string {
    return collectionForms[this.type].contentType
  }

  get size(): number {
    return this.#items.size
  }

  is<U extends CollectionType>(type: U): this is Collection<U> {
    return (this.type as CollectionType) === type
  }

  has(member: string): boolean {
    return this.#items.has(member)
  }

  get(member: string): Payloads[T] | undefined {
    return this.#items.get(member)?.entry[1]
  }

  /**
   * Returns the entries with the ranks [from, to), or all of them. Those of a sorted set are in the order of their scores, and
   * others in the order of insertion.
   */
  entries(from = 0, to = this.size): Entry<T>[] {
    return this.#inOrder()
      .slice(from, to)
      .map((item) => item.entry)
  }

  /** Returns the rank of a member, or null if it is missing. */
  rankOf(member: string): number | null {
    const item = this.#items.get(member)
    if (item === undefined) return null
    return this.#inOrder().rankOfFirst((other) => compareItems(other, item) >= 0)
  }

  /** Returns the rank of the first entry that passes the test, or the size. All later entries must pass it too. */
  rankOfFirst(passes: (entry: Entry<T>) => boolean): number {
    return this.#inOrder().rankOfFirst((item) => passes(item.entry))
  }

  /** Adds or replaces entries. If `checkSize` throws at the new encoded size and number of members, nothing changes. */
  put(entries: Iterable<Entry<T>>, checkSize?: (bytes: number, members: number) => void): void {
    const added = new Map<string, Item<T>>()
    this.#bytes ??= 1 + sumOf([...this.#items.values()], (item) => this.#sizeOf(item))
    let bytes = this.#bytes
    let members = this.size
    for (const entry of entries) {
      const replaced = added.get(entry[0]) ?? this.#items.get(entry[0])
      const item = this.#itemOf(entry, replaced)
      bytes += this.#sizeOf(item)
      if (replaced === undefined) members++
      else bytes -= this.#sizeOf(replaced)
      added.set(entry[0], item)
    }
    checkSize?.(bytes, members)
    for (const [member, item] of added) {
      const replaced = this.#items.get(member)
      if (replaced !== undefined) this.#ordered?.delete(replaced)
      this.#ordered?.add(item)
      this.#items.set(member, item)
    }
    this.#bytes = bytes
  }

  /** Removes a member, and returns whether it was present. */
  delete(member: string): boolean {
    const item = this.#items.get(member)
    if (item === undefined) return false
    if (this.#bytes !== null) this.#bytes -= this.#sizeOf(item)
    this.#ordered?.delete(item)
    return this.#items.delete(member)
  }

  encode(): Buffer {
    assert(this.size > 0, 'a key is deleted with its last member')
    const items = this.#inOrder()
      .slice(0, this.size)
      .map((item) => this.#jsonOf(item))
    return Buffer.from(`[${items.join(',')}]`)
  }

  /** A field of a hash keeps its place when it gets another value. */
  #itemOf(entry: Entry<T>, replaced: Item<T> | undefined): Item<T> {
    const [, payload] = entry
    const order = typeof payload === 'number' ? payload : (replaced?.order ?? this.#nextOrder++)
    return { entry, order, json: null }
  }

  #jsonOf(item: Item<T>): string {
    item.json ??= JSON.stringify(formats[this.type].toJson(item.entry))
    return item.json
  }

  /** The bytes of an item in the encoded array, with the comma or bracket after it. */
  #sizeOf(item: Item<T>): number {
    return Buffer.byteLength(this.#jsonOf(item)) + 1
  }

  #inOrder(): SortedItems<T> {
    this.#ordered ??= new SortedList(this.#items.values(), compareItems)
    return this.#ordered
  }
}

/** Members with equal scores are in the order of their bytes. */
function compareItems(a: Item<CollectionType>, b: Item<CollectionType>): number {
  return a.order === b.order ? compareText(a.entry[0], b.entry[0]) : a.order - b.order
}

const printableAscii = /^[ -~]*$/

/** Encodes a byte string as a JSON string if it is text, and otherwise in Base64. */
function bytesToJson(text: string): BytesJson {
  if (printableAscii.test(text)) return text
  const bytes = latin1Bytes(text)
  // JSON would spend six bytes on each zero byte.
  return isUtf8(bytes) && !bytes.includes(0)
    ? bytes.toString()
    : { base64: bytes.toString('base64') }
}

function bytesFromJson(json: BytesJson): string {
  if (typeof json !== 'string') return atob(json.base64)
  return printableAscii.test(json) ? json : Buffer.from(json).toString('latin1')
}
