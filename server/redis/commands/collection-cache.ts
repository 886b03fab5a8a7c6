import { crc32 } from 'node:zlib'
import { equalBytes, ownBytes } from '../../../core/bytes.ts'
import { kibi } from '../../../core/limits.ts'
import type { Collection } from './collection.ts'

/** A smaller value is decoded in microseconds, and would only displace the large ones. */
const valueBytesMin = kibi
/** A member takes about this much memory beside its text. */
const memberBytes = 150
/** The text of a member is held as a string, as its JSON, and in the encoded value. */
const copiesOfText = 3

/** A collection with the value that it was decoded from or encoded to. */
interface CachedCollection {
  readonly id: string
  readonly bytes: Uint8Array
  readonly collection: Collection
}

/**
 * Keeps recently used collections in their decoded form. It finds them by their encoded bytes, so no entry is ever outdated.
 * Commands change a collection in place, so its user takes it out of the cache, and puts it back afterwards.
 */
class CollectionCache {
  /** The most memory that the collections may take. The latest one always stays, so that a busy key is decoded only once. */
  bytesMax = 0
  /** The least recently used entry is the first. */
  readonly #entries = new Map<string, CachedCollection>()
  #bytes = 0

  /** Removes and returns the collection of a value. Returns null if the cache lacks it. */
  take(contentType: string, bytes: Uint8Array): Collection | null {
    if (bytes.length < valueBytesMin) return null
    const entry = this.#entries.get(idOf(contentType, bytes))
    if (entry === undefined || !equalBytes(entry.bytes, bytes)) return null
    this.#delete(entry)
    return entry.collection
  }

  /** Adds a collection with its encoded value. */
  add(collection: Collection, bytes: Uint8Array): void {
    if (bytes.length < valueBytesMin) return
    // The value may be a part of a larger buffer, which the cache must not keep alive.
    const own = bytes.length === bytes.buffer.byteLength ? bytes : ownBytes(bytes)
    const entry = { id: idOf(collection.contentType, bytes), bytes: own, collection }
    const replaced = this.#entries.get(entry.id)
    if (replaced !== undefined) this.#delete(replaced)
    this.#entries.set(entry.id, entry)
    this.#bytes += memoryOf(entry)
    for (const oldest of this.#entries.values()) {
      if (this.#bytes <= this.bytesMax || oldest === entry) return
      this.#delete(oldest)
    }
  }

  #delete(entry: CachedCollection): void {
    this.#entries.delete(entry.id)
    this.#bytes -= memoryOf(entry)
  }
}

function idOf(contentType: string, bytes: Uint8Array): string {
  return `${crc32(bytes)} ${bytes.length} ${contentType}`
}

function memoryOf({ bytes, collection }: CachedCollection): number {
  return copiesOfText * bytes.length + memberBytes * collection.size
}

/** The cache of this thread. The node and its script worker have one each. */
export const collectionCache = new CollectionCache()
