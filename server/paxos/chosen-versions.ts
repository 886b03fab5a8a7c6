import { LRUCache } from 'lru-cache'
import { latin1Of } from '../../core/bytes.ts'
import { mebi } from '../../core/limits.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Version } from '../../storage/versions/version.ts'
import type { Term } from './term.ts'

interface Choice {
  readonly term: Term
  readonly contentHash: string
}

/** It is enough for about 30,000 short keys. */
const bytesMax = 8 * mebi
/** An estimate of the memory that an entry takes beside its key. */
const entryBytes = 200

/**
 * The hash of the version that this proposer has last chosen for each of its recent keys. While the term lasts and the
 * proposer's row has that hash, no replica has a later version that was chosen, so a round needs no read. The rules are 16 and 17
 * of docs/internals/consistent.md.
 */
export class ChosenVersions {
  readonly #choices = new LRUCache<string, Choice>({
    maxSize: bytesMax,
    sizeCalculation: (_choice, id) => entryBytes + id.length
  })

  /** Whether this version is the last that the term has chosen for the key. */
  has(term: Term, key: ObjectKey, version: Version): boolean {
    const choice = this.#choices.get(key.id)
    return choice?.term === term && choice.contentHash === latin1Of(version.contentHash)
  }

  /** Call it when a round has read or written the key with success. `version` is null if the key has no row. */
  note(term: Term, key: ObjectKey, version: Version | null): void {
    // Rule 17: only the voters of a read can tell whether a value has expired.
    if (version === null || version.expiresAtMs !== 0) this.#choices.delete(key.id)
    else this.#choices.set(key.id, { term, contentHash: latin1Of(version.contentHash) })
  }
}
