import { asBuffer } from '../../core/bytes.ts'
import type { Copy } from '../../storage/versions/apply-write.ts'
import type { Attempt } from '../../storage/versions/repeated-writes.ts'
import type { Versions } from '../../storage/versions/version.ts'
import type { Actor } from '../../storage/versions/version-vector.ts'

/** The hash is a string, because a view would keep the whole peer message in memory. */
type Remembered = Omit<Copy, 'contentHash'> & { readonly hash: string }

const generationSize = 8192

/**
 * Remembers the versions of the latest forwarded writes that reached this replica. A client may overwrite such a version
 * before its write is repeated here. The row alone would then let the repeated write bring the value back.
 */
export class RecentCopies {
  #recent = new Map<Actor, Remembered>()
  #older = new Map<Actor, Remembered>()

  note(versions: Versions): void {
    for (const { attempt, dot, timeMs, expiresAtMs, contentHash } of versions) {
      if (attempt === undefined || this.#recent.has(attempt.actor)) continue
      if (this.#recent.size >= generationSize) {
        this.#older = this.#recent
        this.#recent = new Map()
      }
      const hash = asBuffer(contentHash).toString('latin1')
      this.#recent.set(attempt.actor, { dot, timeMs, expiresAtMs, hash })
    }
  }

  /** The version of another attempt of the same write; null if none is known. */
  find({ actor }: Attempt): Copy | null {
    const found = this.#recent.get(actor) ?? this.#older.get(actor)
    return found === undefined ? null : { ...found, contentHash: Buffer.from(found.hash, 'latin1') }
  }
}
