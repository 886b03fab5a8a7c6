import type { KeyHistory, WriteId } from '../checks/key-history.ts'
import type { SeededRandom } from '../world/seeded-random.ts'

const rememberedMax = 12

/** A context that a client received, and the writes it had seen by then. */
export interface Knowledge {
  readonly key: string
  readonly token: string
  readonly seen: ReadonlySet<WriteId>
}

/** The causal contexts that the clients have received, with the writes that each stands for. */
export class KnownContexts {
  readonly #random: SeededRandom
  readonly #knowledge = new Map<string, Knowledge[]>()

  constructor(random: SeededRandom) {
    this.#random = random
  }

  latest({ name }: KeyHistory): Knowledge | undefined {
    return this.#knowledge.get(name)?.at(-1)
  }

  remember(history: KeyHistory, token: string | null, seen: ReadonlySet<WriteId>): void {
    if (token === null) return
    const known = this.#knowledge.get(history.name) ?? []
    this.#knowledge.set(history.name, known)
    known.push({ key: history.name, token, seen })
    // The oldest contexts stay, so that some writes are very stale.
    if (known.length > rememberedMax) known.splice(rememberedMax / 4, 1)
  }

  /** Picks a remembered context of the key, usually the latest. Returns null for a blind write. */
  pick(history: KeyHistory, probability: number): Knowledge | null {
    if (!this.#random.chance(probability)) return null
    const known = this.#knowledge.get(history.name) ?? []
    if (known.length === 0) return null
    return this.#random.chance(0.7) ? (known.at(-1) ?? null) : this.#random.pick(known)
  }
}
