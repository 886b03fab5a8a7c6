import { equalBytes, noBytes } from '../../../core/bytes.ts'
import { hash128 } from '../../../core/hash.ts'
import { metadataTokensMax, smallMessageBytesMax } from '../../../core/limits.ts'
import { compareTokens, type TokenRecord, tokenBytes } from './token-record.ts'

/** Stores records by id. Null deletes a record. Resolves once that is durable. */
type Persist = (changes: ReadonlyMap<string, TokenRecord | null>) => Promise<void>

interface Entry {
  readonly token: TokenRecord
  readonly bytes: Uint8Array
}

/**
 * The access tokens of the cluster: a set that only grows, in which a record can only turn from valid to revoked.
 *
 * A revoked record stays for ever. Otherwise: A revokes a token and later forgets it. B starts from an old disk and
 * sends the token to A, which takes it for a new one.
 */
export class TokenTable {
  /** Whether this process has taken over all that one peer knows. Before that, it may lack a revocation. */
  hasCaughtUp = false
  readonly #entries = new Map<string, Entry>()
  readonly #persist: Persist
  #sorted: { readonly entries: readonly Entry[]; readonly digest: Uint8Array } | null = null
  #persisted = Promise.resolve()

  constructor(stored: readonly TokenRecord[] = [], persist: Persist = async () => {}) {
    for (const token of stored) this.#put(token)
    this.#persist = persist
  }

  get size(): number {
    return this.#entries.size
  }

  /** Sorted by id. */
  get all(): readonly TokenRecord[] {
    return this.#sort().entries.map(({ token }) => token)
  }

  /** Empty if there are no records. */
  get digest(): Uint8Array {
    return this.#sort().digest
  }

  /** Resolves once the current records are durable. */
  get persisted(): Promise<void> {
    return this.#persisted
  }

  get(id: string): TokenRecord | undefined {
    return this.#entries.get(id)?.token
  }

  /** Keeps the greater record of each id. A full table drops unknown ids, but never the revocation of a known one. */
  merge(tokens: readonly TokenRecord[]): void {
    const changes = new Map<string, TokenRecord>()
    for (const token of tokens) {
      const known = this.get(token.id)
      const isNews = known ? compareTokens(token, known) > 0 : this.size < metadataTokensMax
      if (!isNews) continue
      this.#put(token)
      changes.set(token.id, token)
    }
    this.#store(changes)
  }

  /** Forgets the tokens of a node that joins another cluster. */
  clear(): void {
    this.#store(new Map([...this.#entries.keys()].map((id) => [id, null])))
    this.#entries.clear()
    this.#sorted = null
    this.hasCaughtUp = false
  }

  /** Returns the next page for a peer whose digest is `theirs`. `next` is empty after the last page. */
  differing(theirs: Uint8Array, after: string): { tokens: TokenRecord[]; next: string } {
    const tokens: TokenRecord[] = []
    if (equalBytes(theirs, this.digest)) return { tokens, next: '' }
    let room = smallMessageBytesMax / 2
    for (const { token, bytes } of this.#sort().entries) {
      if (token.id <= after) continue
      tokens.push(token)
      room -= bytes.length
      if (room <= 0) return { tokens, next: token.id }
    }
    return { tokens, next: '' }
  }

  #put(token: TokenRecord): void {
    this.#entries.set(token.id, { token, bytes: tokenBytes(token) })
    this.#sorted = null
  }

  #store(changes: ReadonlyMap<string, TokenRecord | null>): void {
    if (changes.size === 0) return
    this.#persisted = this.#persist(changes)
    // The store reports its own failure, which stops the node.
    this.#persisted.catch(() => {})
  }

  #sort() {
    if (this.#sorted !== null) return this.#sorted
    const entries = [...this.#entries.values()].sort((a, b) => (a.token.id < b.token.id ? -1 : 1))
    const all = Buffer.concat(entries.map(({ bytes }) => bytes))
    this.#sorted = { entries, digest: entries.length === 0 ? noBytes : hash128(all) }
    return this.#sorted
  }
}
