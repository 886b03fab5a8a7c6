import type { KeyView } from '../../server/requests/data-service.ts'
import type { KeyHistory, WriteId } from './key-history.ts'
import type { SeededRandom } from './seeded-random.ts'

/** What a client expects of a key, as the headers of HTTP say it. */
export interface Condition {
  readonly text: string
  readonly holds: (view: KeyView) => boolean
  /** Whether a write without a context replaces what was looked at. */
  readonly replaces: boolean
}

const unknownEtag = '0000000000000000'

/** Draws conditions, some of which name what clients have been shown. */
export class Conditions {
  readonly #random: SeededRandom
  readonly #etags = new Map<KeyHistory, string>()
  readonly #named = new Map<string, string>()

  constructor(random: SeededRandom) {
    this.#random = random
  }

  /** Somebody was shown these writes under the ETag. Answers whether it has named no others before. */
  note(history: KeyHistory, etag: string, shown: readonly WriteId[]): boolean {
    this.#etags.set(history, etag)
    const writes = shown.join()
    const before = this.#named.get(etag) ?? writes
    this.#named.set(etag, writes)
    return before === writes
  }

  draw(history: KeyHistory): Condition {
    const etag = this.#etags.get(history) ?? unknownEtag
    const isFound = ({ state }: KeyView) => state === 'found'
    const isMatch = (view: KeyView) => isFound(view) && view.etag === etag
    return this.#random.pick<Condition>([
      { text: `it is ${etag}`, holds: isMatch, replaces: true },
      { text: 'there is a value', holds: isFound, replaces: true },
      { text: `it is not ${etag}`, holds: (view) => !isMatch(view), replaces: false },
      { text: 'there is none', holds: (view) => !isFound(view), replaces: false },
      // As If-Unmodified-Since says it, with a date before all writes.
      { text: 'none was written', holds: (view) => !isFound(view), replaces: true }
    ])
  }
}
