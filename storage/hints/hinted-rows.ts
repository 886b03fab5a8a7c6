/** What one holder's hints prove about the rows that their target lacks in one partition. */
export interface HintedRows {
  readonly partition: number
  /** The most hints that were held at one time. Another holder may have hints of the same keys. */
  rows: number
  /** The hinted writes that have created a row. No other holder counts those. */
  newRows: number
}

/** Remembers the hints of a target while it is away, so that their expiry does not look like their delivery. */
export class HintedRowsTally {
  readonly #targets = new Map<string, Map<number, HintedRows>>()

  noteNewRow(target: string, partition: number): void {
    this.#of(target, partition).newRows++
  }

  noteHeld(target: string, partition: number, hints: number): void {
    const tally = this.#of(target, partition)
    tally.rows = Math.max(tally.rows, hints)
  }

  /** Call it when the target may have got rows, or no longer needs some. */
  forget(target: string): void {
    this.#targets.delete(target)
  }

  /** `held` has the present number of hints in each partition. */
  report(target: string, held: ReadonlyMap<number, number>): HintedRows[] {
    for (const [partition, hints] of held) this.noteHeld(target, partition, hints)
    return [...(this.#targets.get(target)?.values() ?? [])].map((tally) => ({ ...tally }))
  }

  #of(target: string, partition: number): HintedRows {
    const partitions = this.#targets.getOrInsertComputed(
      target,
      () => new Map<number, HintedRows>()
    )
    return partitions.getOrInsertComputed(partition, () => ({ partition, rows: 0, newRows: 0 }))
  }
}
