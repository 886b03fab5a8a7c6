import { equalBytes } from '../../../core/bytes.ts'
import { sortedByKey } from '../../../core/order.ts'

/** Describes one kind of record to the gossiped table: its limits, its encoding and its merge. */
export interface RecordKind<Value> {
  /** Part of the disk format and of the peer protocol. It contains no slash. */
  readonly name: string
  /** A node that holds this many records drops new keys, but still merges known ones. */
  readonly recordsMax: number
  /** The most bytes of an encoded value. The default keeps a page within a small message. */
  readonly valueBytesMax?: number
  /** Equal values must have equal bytes. */
  encode(value: Value): Uint8Array
  /** Decodes bytes from a peer or a disk. Errors: DecodeError. */
  decode(bytes: Uint8Array, key: string): Value
  /** Must be commutative, associative and idempotent, so that all nodes agree whatever the order of the updates. */
  merge(a: Value, b: Value): Value
  /**
   * Only a log has this: it returns the keys of the entries that newer ones have displaced. Every node must choose the
   * same keys. A log is not written to a disk that is nearly full.
   */
  displaced?(records: ReadonlyMap<string, Value>): readonly string[]
  /** Whether a value stays in memory, so that a restart forgets it. */
  isTransient?(value: Value): boolean
  /** A change of a quiet record starts no gossip. It travels with the next round that has another cause. */
  readonly isQuiet?: boolean
}

/** A record as it is stored and sent. */
export interface EncodedRecord {
  readonly kind: string
  readonly key: string
  readonly value: Uint8Array
}

/** The key in a kind that has only one record, such as the metadata. */
export const soleKey = ''

/** The kind of the one record that holds the cluster id, the members and the layouts. */
export const metadataKindName = 'cluster'

export function isMetadata({ kind }: EncodedRecord): boolean {
  return kind === metadataKindName
}

/** Receives the encoded values that have changed, by key. Null deletes a record. */
type Commit = (changes: ReadonlyMap<string, Uint8Array | null>) => void

/** The records of one kind in the gossiped table. Iterates in the order of the keys. */
export class Records<Value> implements Iterable<readonly [string, Value]> {
  readonly kind: RecordKind<Value>
  readonly #values: Map<string, Value>
  readonly #commit: Commit
  readonly #listeners: ((keys: Iterable<string>) => void)[] = []
  readonly #earlyListeners: (() => void)[] = []
  #sorted: readonly (readonly [string, Value])[] | null = null

  constructor(kind: RecordKind<Value>, stored: Map<string, Value>, commit: Commit) {
    this.kind = kind
    this.#values = stored
    this.#commit = commit
  }

  get size(): number {
    return this.#values.size
  }

  get all(): readonly Value[] {
    return [...this].map(([, value]) => value)
  }

  /** Iterates in no particular order, which saves sorting the keys. */
  values(): MapIterator<Value> {
    return this.#values.values()
  }

  /** Iterates in no particular order. */
  keys(): MapIterator<string> {
    return this.#values.keys()
  }

  get(key: string): Value | undefined {
    return this.#values.get(key)
  }

  [Symbol.iterator](): Iterator<readonly [string, Value]> {
    this.#sorted ??= sortedByKey(this.#values)
    return this.#sorted.values()
  }

  onChange(listener: (keys: Iterable<string>) => void): void {
    this.#listeners.push(listener)
  }

  /** Calls the listener before a change is written. The rows that it stages reach the disk no later than the change. */
  beforeWrite(listener: () => void): void {
    this.#earlyListeners.push(listener)
  }

  /** Merges a value on this node, and returns it in the form that `spread` sends. */
  put(key: string, value: Value): EncodedRecord {
    this.merge([[key, value]])
    return this.encode(key, value)
  }

  encode(key: string, value: Value): EncodedRecord {
    return { kind: this.kind.name, key, value: this.kind.encode(value) }
  }

  /** Returns false if a record was dropped for lack of room. */
  merge(records: Iterable<readonly [string, Value]>): boolean {
    const { kind } = this
    const changes = new Map<string, Uint8Array | null>()
    const added = new Set<string>()
    let hadRoom = true
    for (const [key, value] of records) {
      const known = this.#values.get(key)
      if (known === undefined && this.size >= kind.recordsMax) {
        hadRoom = false
        continue
      }
      const merged = known === undefined ? value : kind.merge(known, value)
      if (merged === known) continue
      const bytes = kind.encode(merged)
      if (known === undefined) added.add(key)
      else if (equalBytes(bytes, kind.encode(known))) continue
      this.#values.set(key, merged)
      changes.set(key, bytes)
    }
    for (const key of kind.displaced?.(this.#values) ?? []) {
      this.#values.delete(key)
      if (added.has(key)) changes.delete(key)
      else changes.set(key, null)
    }
    this.#changed(changes)
    return hadRoom
  }

  /** Stores a value without a merge. Gossip undoes this, unless the peers that hold the old value are refused. */
  overwrite(key: string, value: Value): void {
    this.#values.set(key, value)
    this.#changed(new Map([[key, this.kind.encode(value)]]))
  }

  clear(): void {
    const changes = new Map(this.#values.keys().map((key) => [key, null]))
    this.#values.clear()
    this.#changed(changes)
  }

  #changed(changes: ReadonlyMap<string, Uint8Array | null>): void {
    if (changes.size === 0) return
    this.#sorted = null
    for (const listener of this.#earlyListeners) listener()
    this.#commit(changes)
    for (const listener of this.#listeners) listener(changes.keys())
  }
}
