import { asBuffer, latin1Bytes, latin1Of } from '../../../core/bytes.ts'
import { collectionMembersMax } from '../../../core/limits.ts'
import { parseInt64 } from '../../data/key-changes.ts'
import type { Value } from '../../paxos/command.ts'
import { ReplyError } from '../reply.ts'
import { Collection, type CollectionType, type Entry } from './collection.ts'

/** The last time that has a year of four digits, as HTTP and exports need. */
export const storedExpiryMsMax = Date.UTC(10_000) - 1
/** Redis allows any expiry of 63 bits. A row holds `storedExpiryMsMax` for a later one, and this metadata entry holds the exact time. */
const lateExpiryName = 'redis-expires-at'

/** The cost of one entry of a collection. See `OpenKey.steps`. */
const entrySteps = 30

/**
 * The collection that was closed last, with its encoding. The lists of one round each start from the value of the one before,
 * so a busy key is decoded once. The key that opens the collection takes it out, because commands change it in place.
 */
let lastClosed: { readonly bytes: Uint8Array; readonly collection: Collection } | null = null

/** A key while a list of commands runs on it. The stored value is decoded and encoded at most once. */
export class OpenKey {
  readonly nowMs: bigint
  readonly valueBytesMax: number
  /** An estimate of the work so far, in steps of a few nanoseconds. Commands block the event loop, so it limits a list. */
  steps = 0
  #stored: Value | null
  /** Null until the stored value is decoded. */
  #content: string | Collection | null = null
  #expiresAtMs: bigint | null
  #isChanged = false

  constructor(stored: Value | null, nowMs: number, valueBytesMax: number) {
    this.#stored = stored
    this.#expiresAtMs = stored && expiryOf(stored)
    this.nowMs = BigInt(nowMs)
    this.valueBytesMax = valueBytesMax
  }

  get exists(): boolean {
    return this.#content !== null || this.#stored !== null
  }

  get type(): CollectionType | 'string' | 'none' {
    const content = this.#decoded()
    return typeof content === 'string' ? 'string' : (content?.type ?? 'none')
  }

  get replyBytesMax(): number {
    return this.valueBytesMax + 16 * 2 ** 20
  }

  /** Null if the key has no expiry. */
  get expiresAtMs(): bigint | null {
    return this.#expiresAtMs
  }

  /** Returns null for a missing key. Errors: WRONGTYPE, as for all methods that take a type. */
  string(): string | null {
    const content = this.#decoded()
    return content instanceof Collection ? failType() : content
  }

  /** Returns the collection for reading. A missing key has an empty one. */
  collection<T extends CollectionType>(type: T): Collection<T> {
    const content = this.#decoded()
    if (content === null) return new Collection(type)
    return content instanceof Collection && content.is(type) ? content : failType()
  }

  entries<T extends CollectionType>(type: T): Entry<T>[] {
    const collection = this.collection(type)
    this.steps += collection.size * entrySteps
    return collection.entries()
  }

  /** Adds or replaces entries, and returns the number of new members. */
  put<T extends CollectionType>(type: T, entries: readonly Entry<T>[]): number {
    if (entries.length === 0) return 0
    const collection = this.collection(type)
    const before = collection.size
    collection.put(entries, (bytes, members) => this.checkSize(bytes, members))
    this.#content = collection
    this.#isChanged = true
    return collection.size - before
  }

  /** Returns the number of members that were present. Removing the last member deletes the key. */
  remove(type: CollectionType, members: readonly string[]): number {
    const collection = this.collection(type)
    const removed = members.filter((member) => collection.delete(member)).length
    if (removed > 0) this.#isChanged = true
    if (collection.size === 0) this.delete()
    return removed
  }

  /** Changes the string, and keeps the expiry, the content type and the metadata. */
  update(text: string): void {
    this.checkSize(text.length)
    this.steps += text.length >> 3
    this.#content = text
    this.#isChanged = true
  }

  /** Replaces a value of any type. */
  replace(text: string, expiresAtMs: bigint | null): void {
    this.update(text)
    this.#stored = null
    this.expireAt(expiresAtMs)
  }

  /** Null means never. A time that has come deletes the key. */
  expireAt(atMs: bigint | null): void {
    this.#expiresAtMs = atMs
    this.#isChanged = true
    if (atMs !== null && atMs <= this.nowMs) this.delete()
  }

  /** Returns whether the key existed. */
  delete(): boolean {
    if (!this.exists) return false
    this.setValue(null)
    return true
  }

  checkSize(bytes: number, members = 0): void {
    if (members > collectionMembersMax)
      throw new ReplyError(
        `ERR a collection may have ${collectionMembersMax} members: spread it over several keys`
      )
    if (bytes <= this.valueBytesMax) return
    throw new ReplyError(
      `ERR the value would have ${bytes} bytes, and limits.maxValueBytes is ${this.valueBytesMax}: spread it over several keys, or raise the limit`
    )
  }

  /** Encodes the changes so far, and returns the value for a script. Null means that the key is missing. */
  handOver(): Value | null {
    const next = this.close()
    if (next !== undefined) this.#stored = next
    this.#content = null
    // The commands that follow decode the value again.
    this.steps += this.#stored?.bytes.length ?? 0
    return this.#stored
  }

  /** Replaces the stored value, for example by the one that a script has left. */
  setValue(value: Value | null): void {
    this.#stored = value
    this.#content = null
    this.#expiresAtMs = value && expiryOf(value)
    this.#isChanged = true
  }

  /** Returns the value to store, null for a delete, or undefined if nothing has changed. */
  close(): Value | null | undefined {
    const value = this.#isChanged ? this.#encoded() : this.#stored
    if (value !== null && this.#content instanceof Collection)
      lastClosed = { bytes: value.bytes, collection: this.#content }
    return this.#isChanged ? value : undefined
  }

  #decoded(): string | Collection | null {
    this.#content ??= this.#stored && decode(this.#stored)
    return this.#content
  }

  #encoded(): Value | null {
    const encoded =
      this.#content === null ? this.#stored : encode(this.#content, this.#stored?.contentType)
    if (encoded === null) return null
    const atMs = this.#expiresAtMs ?? 0n
    const meta = this.#stored?.meta.filter(([name]) => name !== lateExpiryName) ?? []
    if (atMs > storedExpiryMsMax) meta.push([lateExpiryName, String(atMs)])
    return {
      bytes: encoded.bytes,
      contentType: encoded.contentType,
      meta,
      expiresAtMs: Math.min(Number(atMs), storedExpiryMsMax)
    }
  }
}

function failType(): never {
  throw new ReplyError('WRONGTYPE Operation against a key holding the wrong kind of value')
}

function decode({ contentType, bytes }: Value): string | Collection {
  const last = lastClosed
  if (last?.collection.contentType !== contentType || !asBuffer(bytes).equals(last.bytes)) {
    return Collection.decode(contentType, bytes) ?? latin1Of(bytes)
  }
  lastClosed = null
  return last.collection
}

function encode(content: string | Collection, contentType = 'application/octet-stream') {
  if (typeof content === 'string') return { bytes: latin1Bytes(content), contentType }
  return { bytes: content.encode(), contentType: content.contentType }
}

function expiryOf({ expiresAtMs, meta }: Value): bigint | null {
  if (expiresAtMs === 0) return null
  if (expiresAtMs < storedExpiryMsMax) return BigInt(expiresAtMs)
  const exactMs = parseInt64(meta.find(([name]) => name === lateExpiryName)?.[1] ?? '') ?? 0n
  return exactMs > storedExpiryMsMax ? exactMs : BigInt(storedExpiryMsMax)
}
