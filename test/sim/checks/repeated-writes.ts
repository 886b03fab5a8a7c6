import type { ConflictMode, Versions } from '../../../storage/versions/version.ts'

interface Attempts {
  first: number
  last: number
  firstShown: number
}

/**
 * Tracks the writes of one key that were coordinated more than once. Such a write may outlive a successor in two cases
 * (docs/decisions/0042-silent-nodes.md): a client has read its earlier copy, or clocks choose between its copies.
 */
export class RepeatedWrites {
  readonly #mode: ConflictMode
  readonly #attempts = new Map<number, Attempts>()

  constructor(mode: ConflictMode) {
    this.#mode = mode
  }

  /** Records copies that exist. Pass `areShown` only after the read was judged, or a twin would excuse itself. */
  note(versions: Versions, areShown: boolean): void {
    for (const { attempt, value } of versions) {
      if (attempt === undefined || value === null) continue
      // A value starts with the id of its write.
      const id = Number.parseInt(Buffer.from(value.subarray(0, 16)).toString(), 10)
      const { counter } = attempt
      const known = this.#attempts.get(id) ?? {
        first: counter,
        last: counter,
        firstShown: Infinity
      }
      known.first = Math.min(known.first, counter)
      known.last = Math.max(known.last, counter)
      if (areShown) known.firstShown = Math.min(known.firstShown, counter)
      this.#attempts.set(id, known)
    }
  }

  mayOutliveSuccessor(id: number): boolean {
    const known = this.#attempts.get(id)
    if (known === undefined) return false
    return (this.#mode === 'lww' ? known.first : known.firstShown) < known.last
  }
}
