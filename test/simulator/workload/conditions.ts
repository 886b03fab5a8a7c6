import type { Conditions as Sent } from '../../../server/data/conditions.ts'
import type { KeyView } from '../../../server/data/data-request.ts'
import type { KeyHistory, WriteId } from '../checks/key-history.ts'
import type { SeededRandom } from '../world/seeded-random.ts'

/** An HTTP precondition of a write. */
export interface Condition {
  readonly text: string
  readonly sent: Sent
  readonly holds: (view: KeyView) => boolean
}

const unknownEtag = '0000000000000000'

/** Draws preconditions, some with ETags that clients have received. */
export class Conditions {
  readonly #random: SeededRandom
  readonly #etags = new Map<KeyHistory, string>()
  readonly #named = new Map<string, string>()

  constructor(random: SeededRandom) {
    this.#random = random
  }

  /** Records the writes returned under an ETag. Returns false if the ETag identified other writes before. */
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
      { text: `the ETag is ${etag}`, sent: { ifMatch: etag }, holds: isMatch },
      { text: 'there is a value', sent: { ifMatch: '*' }, holds: isFound }
    ])
  }
}
