import { equalBytes } from '../../../core/bytes.ts'
import type { ListedRow, ListedRows } from './listed-row.ts'

/** Walks through the keys of several answers in their common order. */
export class MergedRows {
  readonly #answers: readonly ListedRows[]
  readonly #order: (a: Uint8Array, b: Uint8Array) => number
  /** For each answer, the index of its first key that has not been passed. */
  readonly #positions: number[]
  #current: ListedRow | null = null

  constructor(answers: readonly ListedRows[], order: (a: Uint8Array, b: Uint8Array) => number) {
    this.#answers = answers
    this.#order = order
    this.#positions = answers.map(() => 0)
  }

  /** Moves to the next key, and returns one of its rows. Returns null after the last key, or behind `bound`. */
  next(bound: Uint8Array | null): ListedRow | null {
    let least: ListedRow | null = null
    for (let i = 0; i < this.#answers.length; i++) {
      const at = (this.#positions[i] ?? 0) + Number(this.#copyAt(i) !== undefined)
      const row = this.#answers[i]?.keys[at]
      this.#positions[i] = at
      if (row === undefined || row === least) continue
      if (least === null || this.#order(row.key, least.key) < 0) least = row
    }
    this.#current = least
    return least === null || (bound !== null && this.#order(least.key, bound) > 0) ? null : least
  }

  /** Returns the row that an answer has for the current key. */
  readonly copyIn = (answer: ListedRows): ListedRow | undefined =>
    this.#copyAt(this.#answers.indexOf(answer))

  #copyAt(i: number): ListedRow | undefined {
    const current = this.#current
    const row = this.#answers[i]?.keys[this.#positions[i] ?? 0]
    if (row === undefined || current === null) return undefined
    return row === current || equalBytes(row.key, current.key) ? row : undefined
  }
}
