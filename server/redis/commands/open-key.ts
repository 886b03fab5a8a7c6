import { latin1Bytes, latin1Of } from '../../../core/bytes.ts'
import { type CollectionType, collectionTypeOf } from '../../../core/collection-json.ts'
import { collectionMembersMax, mebi } from '../../../core/limits.ts'
import { parseInt64 } from '../../data/key-changes.ts'
import type { Value } from '../../paxos/command.ts'
import { ReplyError } from '../reply.ts'
import { Collection, type Entry } from './collection.ts'
import { collectionCache } from './collection-cache.ts'

/** The last time that has a year of four digits, as HTTP and exports need. */
export const storedExpiryMsMax = Date.UTC(10_000) - 1
/** Redis allows any expiry of 63 bits. A row holds `storedExpiryMsMax` for a later one, and this metadata entry holds the exact time. */
const lateExpiryName = 'redis-expires-at'

/** The cost of one entry of a collection. See `OpenKey.steps`. */
const entrySteps = 30
/** Copying this many bytes of a string costs one step. */
const stringBytesPerStep = 8
/** How much larger than the largest value a reply may be. The reply with a collection has markers for each member. */
const replyOverheadBytesMax = 16 * mebi

/** A key while a list of commands runs on it. The stored value is decoded and encoded at most once. */
export class OpenKey {
  readonly nowMs: bigint
  readonly valueBytesMax: number
  /** An estimate of the work so far, in steps of a few nanoseconds. Commands block the event loop, so it limits a list. */
  steps = 0
  /** Whether a command has set an expiry, which may have deleted the key at once. */
  hasSetExpiry = false
  /** The value as it was last encoded. After a change, only its content type and metadata are still valid. */
  #stored: Value | null
  /** The decoded value with all changes. Null for a missing key, and until the stored value is decoded. */
  #content: string | Collection | null = null
  #expiresAtMs: bigint | null
  #isChanged = false

  constructor(stored: Value | null, nowMs: number, valueBytesMax: number) {
    this.#stored = stored
    this.#expiresAtMs = expiryOf(stored)
    this.nowMs = BigInt(nowMs)
    this.valueBytesMax = valueBytesMax
  }

  get exists(): boolean {
    return this.#content !== null || this.#stored !== null
  }

  get type(): CollectionType | 'string' | 'none' {
    const content = this.#decoded()
    if (content === null) return 'none'
    return typeof content === 'string' ? 'string' : content.type
  }

  get replyBytesMax(): number {
    return this.valueBytesMax + replyOverheadBytesMax
  }

  /** Null if the key has no expiry. */
  get expiresAtMs(): bigint | null {
    return this.#expiresAtMs
  }

  /** Returns the string, or null for a missing key. Errors: WRONGTYPE, as for all methods that take a type. */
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

  /** Like `Collection.entries`, and counts the steps. */
  entries<T extends CollectionType>(type: T, from?: number, to?: number): Entry<T>[] {
    const entries = this.collection(type).entries(from, to)
    this.steps += entries.length * entrySteps
    return entries
  }

  /** Adds or replaces entries, and returns the number of new members. */
  put<T extends CollectionType>(type: T, entries: readonly Entry<T>[]): number {
    if (entries.length === 0) return 0
    const collection = this.collection(type)
    const before = collection.size
    collection.put(entries, (bytes, members) => {
      checkMembers(members)
      this.checkSize(bytes)
    })
    this.#content = collection
    this.#isChanged = true
    return collection.size - before
  }

  /** Removes members, and returns how many were present. Removing the last member deletes the key. */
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
    this.steps += Math.floor(text.length / stringBytesPerStep)
    this.#content = text
    this.#isChanged = true
  }

  /** Replaces a value of any type. */
  replace(text: string, expiresAtMs: bigint | null): void {
    this.update(text)
    this.#stored = null
    this.expireAt(expiresAtMs)
  }

  /** Sets the expiry, or removes it with null. A time that has come deletes the key. */
  expireAt(atMs: bigint | null): void {
    this.#expiresAtMs = atMs
    this.#isChanged = true
    this.hasSetExpiry ||= atMs !== null
    if (atMs !== null && atMs <= this.nowMs) this.delete()
  }

  /** Deletes the key, and returns whether it existed. */
  delete(): boolean {
    if (!this.exists) return false
    this.setValue(null)
    return true
  }

  /** Errors: ReplyError if a value of this size would be too large. */
  checkSize(bytes: number): void {
    if (bytes <= this.valueBytesMax) return
    throw new ReplyError(
      `ERR the value would have ${bytes} bytes, and limits.maxValueBytes is ${this.valueBytesMax}: spread it over several keys, or raise the limit`
    )
  }

  /** Encodes the changes so far, and returns the value for a script or a copy of the key. Null means that the key is missing. */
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
    this.#expiresAtMs = expiryOf(value)
    this.#isChanged = true
  }

  /** Returns the value to store, null for a delete, or undefined if nothing has changed. */
  close(): Value | null | undefined {
    const value = this.#isChanged ? this.#encoded() : this.#stored
    if (value !== null && this.#content instanceof Collection)
      collectionCache.add(this.#content, value.bytes)
    return this.#isChanged ? value : undefined
  }

  /** Ends a list without an effect. The list will run again, and finds an unchanged collection in the cache. */
  abandon(): void {
    if (!this.#isChanged) this.close()
  }

  #decoded(): string | Collection | null {
    if (this.#content === null && this.#stored !== null) this.#content = decode(this.#stored)
    return this.#content
  }

  #encoded(): Value | null {
    const encoded =
      this.#content === null ? this.#stored : encode(this.#content, this.#stored?.contentType)
    if (encoded === null) return null
    const atMs = this.#expiresAtMs
    const meta = this.#stored?.meta.filter(([name]) => name !== lateExpiryName) ?? []
    if (atMs !== null && atMs > storedExpiryMsMax) meta.push([lateExpiryName, String(atMs)])
    return {
      bytes: encoded.bytes,
      contentType: encoded.contentType,
      meta,
      expiresAtMs: atMs === null ? 0 : Math.min(Number(atMs), storedExpiryMsMax)
    }
  }
}

function checkMembers(members: number): void {
  if (members <= collectionMembersMax) return
  throw new ReplyError(
    `ERR a collection may have ${collectionMembersMax} members: spread it over several keys`
  )
}

function failType(): never {
  throw new ReplyError('WRONGTYPE Operation against a key holding the wrong kind of value')
}

/** Returns the collection in a value. Any other value is a string, even a malformed collection. */
function decode({ contentType, bytes }: Value): string | Collection {
  const cached = collectionTypeOf(contentType) && collectionCache.take(contentType, bytes)
  return cached ?? Collection.decode(contentType, bytes) ?? latin1Of(bytes)
}

function encode(
  content: string | Collection,
  contentType = 'application/octet-stream'
): Pick<Value, 'bytes' | 'contentType'> {
  if (typeof content === 'string') return { bytes: latin1Bytes(content), contentType }
  return { bytes: content.encode(), contentType: content.contentType }
}

/** Returns the exact expiry of a value, or null if it has none or is missing. */
function expiryOf(value: Value | null): bigint | null {
  if (value === null || value.expiresAtMs === 0) return null
  const { expiresAtMs, meta } = value
  if (expiresAtMs < storedExpiryMsMax) return BigInt(expiresAtMs)
  // An HTTP client can write anything into the metadata.
  const [, text] = meta.find(([name]) => name === lateExpiryName) ?? []
  const exactMs = text === undefined ? null : parseInt64(text)
  return exactMs !== null && exactMs > storedExpiryMsMax ? exactMs : BigInt(storedExpiryMsMax)
}
