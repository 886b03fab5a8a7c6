/** The values of some keys. Every written value is unique, and a missing key has the empty one. */
export type Values = Readonly<Record<string, string>>

/** A command on one key or an atomic write, as its client saw it. Calls that had no effect are left out. */
export interface Transaction {
  readonly name: string
  readonly startMs: number
  /** Infinite if the outcome is unknown. The transaction may then take effect once, at any time after its start. */
  readonly endMs: number
  /** The values that it has read or checked. */
  readonly reads: Values
  readonly writes: Values
}

/**
 * Says why a history is not strictly serializable, or returns null. It searches for an order in which each transaction takes
 * effect at one instant between its start and its end, as Wing and Gong (1993) do for one object.
 */
export function whyNotSerializable(history: readonly Transaction[]): string | null {
  const firstSeenMs = new Map<string, number>()
  for (const { reads, endMs } of history.toSorted((a, b) => b.endMs - a.endMs || 0)) {
    for (const [key, value] of Object.entries(reads))
      if (value !== '') firstSeenMs.set(`${key} ${value}`, endMs)
  }
  // A transaction has taken effect by the time that one of its values was first seen.
  const bounded = history.map((one) => {
    const seenMs = Object.entries(one.writes).map(([key, value]) =>
      firstSeenMs.get(`${key} ${value}`)
    )
    return { ...one, endMs: Math.min(one.endMs, ...seenMs.filter((ms) => ms !== undefined)) }
  })
  const certain = bounded.filter(({ endMs }) => endMs < Infinity)
  // Any other transaction can explain nothing but a missing key.
  const optional = bounded.filter(
    ({ endMs, writes }) => endMs === Infinity && Object.values(writes).includes('')
  )
  return new Search(certain.toSorted((a, b) => a.endMs - b.endMs)).run(optional)
}

class Search {
  /** In the order of their ends. */
  readonly #certain: readonly Transaction[]
  readonly #tried = new Set<string>()
  /** The first transaction that no order has placed. */
  #furthest = 0

  constructor(certain: readonly Transaction[]) {
    this.#certain = certain
  }

  run(optional: readonly Transaction[]): string | null {
    if (this.#extends({}, 0, [], optional)) return null
    const { name, reads } = this.#certain[this.#furthest] ?? { name: '', reads: {} }
    return `no order explains ${name}, which has found ${JSON.stringify(reads)}`
  }

  /** Whether an order can be completed in which the first `count` transactions are placed, and the later ones in `early`. */
  #extends(
    state: Values,
    count: number,
    early: readonly Transaction[],
    optional: readonly Transaction[]
  ): boolean {
    const next = this.#certain[count]
    if (next === undefined) return true
    const without = (list: readonly Transaction[], one: Transaction) =>
      list.filter((x) => x !== one)
    if (early.includes(next)) return this.#extends(state, count + 1, without(early, next), optional)
    const namesOf = (list: readonly Transaction[]) => list.map(({ name }) => name).sort()
    const id = JSON.stringify([
      count,
      Object.entries(state).sort(),
      namesOf(early),
      namesOf(optional)
    ])
    if (this.#tried.has(id)) return false
    this.#tried.add(id)
    this.#furthest = Math.max(this.#furthest, count)
    const fits = ({ startMs, reads }: Transaction) =>
      startMs <= next.endMs &&
      Object.entries(reads).every(([key, value]) => (state[key] ?? '') === value)
    const deletes = ({ writes }: Transaction) =>
      Object.entries(writes).some(([key, value]) => value === '' && state[key])
    const after = ({ writes }: Transaction) => ({ ...state, ...writes })
    const fitting = this.#certain.slice(count).filter((one) => fits(one) && !early.includes(one))
    // A read that fits now can do no harm, so no other place has to be tried for it.
    const read = fitting.find(({ writes }) => Object.keys(writes).length === 0)
    if (read !== undefined) return this.#extends(state, count, [...early, read], optional)
    return (
      fitting.some((one) => this.#extends(after(one), count, [...early, one], optional)) ||
      optional.some(
        (one) =>
          fits(one) &&
          deletes(one) &&
          this.#extends(after(one), count, early, without(optional, one))
      )
    )
  }
}
