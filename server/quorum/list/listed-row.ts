import { asBuffer, ByteWriter, equalBytes, noBytes } from '../../../core/bytes.ts'
import { tryDecode } from '../../../core/errors.ts'
import { hash128 } from '../../../core/hash.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { decodeForeignObject, decodeObject } from '../../../storage/versions/object-codec.ts'
import { hashObject, noVersions, type Versions } from '../../../storage/versions/version.ts'
import type { KeysListed, ListedKey } from '../../peers/requests.ts'
import type { RowDigest } from '../read/replica-reader.ts'

/** A node's answer to one round of a listing. Its keys are in the order of the range. */
export interface ListedRows extends KeysListed {
  readonly keys: readonly ListedRow[]
}

/** One key of a listing. The same record is the result of the scan, the entry of an answer and the entry of the page. */
export class ListedRow implements ListedKey {
  readonly key: Buffer
  /** Empty for a key that must be read, and for one that has been read. */
  objectHash: Uint8Array = noBytes
  live = false
  /** The bytes of the live values. */
  valueBytes = 0
  /** The encoded `versions`. */
  headers: Uint8Array = noBytes
  /** The encoded `whole`, on its way from a peer. */
  object: Uint8Array = noBytes
  /** What a read of the key would return. Null if the page has not brought it. See `PageRequest.valueMemory`. */
  whole: Versions | null = null
  /** The size of the row if it is small and live, and otherwise 0. Only the scan sets it. */
  smallBytes = 0
  readonly #objectKey: ObjectKey | null
  #versions: Versions | null = null

  constructor(key: Uint8Array, objectKey: ObjectKey | null = null) {
    this.key = asBuffer(key)
    this.#objectKey = objectKey
  }

  /** A peer's object counts only if it has the hash that the peer has listed. */
  static ofPeer({ key, objectHash, live, valueBytes, headers, object }: ListedKey): ListedRow {
    const row = Object.assign(new ListedRow(key), { objectHash, live, valueBytes, headers })
    const decoded = object.length === 0 ? null : tryDecode(() => decodeForeignObject(object))
    if (decoded !== null && equalBytes(hashObject(decoded), objectHash)) row.whole = decoded
    return row
  }

  /** Null unless this node has already hashed the key. */
  get objectKey(): ObjectKey | null {
    return this.#objectKey
  }

  /** The merged versions with empty values and without metadata. Empty without `withDead`, but see `PageRequest.withDetails`. */
  get versions(): Versions {
    this.#versions ??= this.headers.length === 0 ? noVersions : decodeObject(this.headers)
    return this.#versions
  }

  /** The row on which the quorum agrees, for `RequestOptions.listed`. Null if the replicas differ. */
  get digest(): RowDigest | null {
    const { objectHash, valueBytes } = this
    return objectHash.length === 0 ? null : { objectHash, bytes: valueBytes }
  }
}

/** An expired value keeps its hash when a replica removes it, so the replicas must also agree that the key is live. */
export function isSameRow(a: ListedKey | undefined, b: ListedKey | undefined): boolean {
  if (a === undefined || b === undefined) return a === b
  return a.live === b.live && equalBytes(a.objectHash, b.objectHash)
}

/** Hashes an answer. Two digests are equal if the answers end at the same key, and `isSameRow` holds for all their keys. */
export function digestOfRows({ keys, last }: Pick<KeysListed, 'keys' | 'last'>): Uint8Array {
  const writer = new ByteWriter(64 * (1 + keys.length)).lengthPrefixed(last)
  for (const { key, objectHash, live } of keys)
    writer.lengthPrefixed(key).lengthPrefixed(objectHash).uint8(Number(live))
  return hash128(writer)
}
