import type { KeyHistory, WriteId } from '../checks/key-history.ts'
import type { CheckOptions } from '../checks/read-check.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import { bucket } from './written-values.ts'

const rememberedMax = 12

/** A context that a client received, and the writes it had seen by then. */
export interface Knowledge {
  readonly key: string
  readonly token: string
  readonly seen: ReadonlySet<WriteId>
}

/** The causal contexts that the clients have received, with the writes that each stands for. */
export class KnownContexts {
  readonly #options: CheckOptions
  readonly #random: SeededRandom
  readonly #knowledge = new Map<string, Knowledge[]>()

  constructor(options: CheckOptions, random: SeededRandom) {
    this.#options = options
    this.#random = random
  }

  latest({ name }: KeyHistory): Knowledge | undefined {
    return this.#knowledge.get(name)?.at(-1)
  }

  /**
   * Returns the writes that a context for these writes is sure to cover. A node that takes the bucket for `lww` may
   * shorten a context to these writes alone, which shows only if the bucket keeps siblings later.
   */
  coveredBy(issuer: string, history: KeyHistory, shown: readonly WriteId[]): Set<WriteId> {
    const { cluster, parameters } = this.#options
    if (parameters.modeChangesPerMinute === 0) return history.closure(shown)
    const node = cluster.nodes.find(({ id }) => id === issuer)?.node
    const keepsSiblings = node?.cluster.propertiesOf(bucket).conflict === 'siblings'
    return keepsSiblings ? history.closure(shown) : new Set(shown)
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
