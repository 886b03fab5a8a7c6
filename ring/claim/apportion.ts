import { assert } from '../../core/assert.ts'
import type { PartitionLayout } from './partition-layout.ts'

/** One seat that a claimant gains or loses. Divisor over weight is its priority. */
interface Move {
  readonly claimant: number
  readonly divisor: number
  readonly weight: number
}

/**
 * How many partitions ("seats") each claimant gains or loses, by Webster's method. The method is
 * coherent (Balinski and Young, "Fair Representation"): when a claimant is added, the others only
 * lose. The caller chooses among claimants that tie for the last seats.
 */
export class Apportionment {
  readonly total: number
  readonly #due = new Map<number, number>()
  readonly #tied = new Set<number>()
  /** How many of the tied claimants move one more seat. */
  #optional: number

  static gains(layout: PartitionLayout, candidates: readonly number[], seats: number) {
    return new Apportionment(layout, candidates, 1, (moved) => moved < seats)
  }

  /** Takes seats from the donors while the joiner has the higher priority. */
  static losses(layout: PartitionLayout, donors: readonly number[], claimant: number) {
    const weight = layout.weightOf(claimant)
    const isFairer = (moved: number, next: Move) =>
      compare({ claimant, divisor: 2 * moved + 1, weight }, next) < 0
    return new Apportionment(layout, donors, -1, isFairer)
  }

  private constructor(
    layout: PartitionLayout,
    candidates: readonly number[],
    step: 1 | -1,
    shouldMove: (moved: number, next: Move) => boolean
  ) {
    const upcoming = candidates.map((claimant) => ({
      claimant,
      divisor: 2 * (layout.counts[claimant] ?? 0) + step,
      weight: layout.weightOf(claimant)
    }))
    const first = () =>
      upcoming.reduce((best, move) => (step * compare(move, best) < 0 ? move : best))
    const moves: Move[] = []
    for (let next = first(); shouldMove(moves.length, next); next = first()) {
      moves.push({ ...next })
      next.divisor += 2 * step
    }
    const last = moves.at(-1)
    const isTied = (move: Move) => last !== undefined && compare(move, last) === 0
    for (const move of moves) {
      if (isTied(move)) this.#tied.add(move.claimant)
      else this.#due.set(move.claimant, (this.#due.get(move.claimant) ?? 0) + 1)
    }
    this.total = moves.length
    this.#optional = this.#tied.size
    for (const { claimant } of upcoming.filter(isTied)) this.#tied.add(claimant)
  }

  allows(claimant: number): boolean {
    return (this.#due.get(claimant) ?? 0) > 0 || (this.#optional > 0 && this.#tied.has(claimant))
  }

  use(claimant: number): void {
    assert(this.allows(claimant), 'only an allowed seat is used')
    const due = this.#due.get(claimant) ?? 0
    if (due > 0) this.#due.set(claimant, due - 1)
    else if (this.#tied.delete(claimant)) this.#optional--
  }
}

/** Compares divisor / weight exactly; the products stay far below 2^53. */
function compare(a: Move, b: Move): number {
  return a.divisor * b.weight - b.divisor * a.weight
}
