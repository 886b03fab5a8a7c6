/** How long a reservation lasts. It outlasts the retry of a catch-up, and so expires only if that node has gone. */
const reservedMs = 30_000

/**
 * Keeps each partition in at most one session, so that two peers never ship the same rows. A session never waits for a
 * lock, which rules out deadlocks: it reports the partition as busy, and the scheduler retries.
 *
 * A partition that was busy for a catch-up is reserved for its retry. Otherwise the ordinary sessions over a hot key
 * could follow each other without a gap, and a membership change would never end.
 */
export class PartitionLocks {
  readonly #holders = new Map<number, object>()
  /** When each reservation ends, by the monotonic clock. */
  readonly #reservedUntilMs = new Map<number, number>()

  get held(): number {
    return this.#holders.size
  }

  /** Locks and returns the partitions that no other holder has locked. Only a catch-up gets reserved ones. */
  take(
    partitions: readonly number[],
    holder: object,
    { catchesUp, nowMs }: { readonly catchesUp: boolean; readonly nowMs: number }
  ): number[] {
    const isAvailable = (partition: number) =>
      this.#holders.has(partition)
        ? this.#holders.get(partition) === holder
        : catchesUp || (this.#reservedUntilMs.get(partition) ?? nowMs) <= nowMs
    const taken = partitions.filter(isAvailable)
    if (catchesUp) this.reserve(partitions, nowMs)
    for (const partition of taken) {
      this.#holders.set(partition, holder)
      if (catchesUp) this.#reservedUntilMs.delete(partition)
    }
    return taken
  }

  reserve(partitions: readonly number[], nowMs: number): void {
    for (const partition of partitions) this.#reservedUntilMs.set(partition, nowMs + reservedMs)
  }

  dropReservations(): void {
    this.#reservedUntilMs.clear()
  }

  /** Unlocks and returns the partitions that this holder has locked. */
  release(partitions: readonly number[], holder: object): number[] {
    const released = partitions.filter((partition) => this.#holders.get(partition) === holder)
    for (const partition of released) this.#holders.delete(partition)
    return released
  }

  releaseAll(holder: object): void {
    this.release([...this.#holders.keys()], holder)
  }
}
