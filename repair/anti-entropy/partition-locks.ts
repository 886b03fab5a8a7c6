/**
 * Keeps each partition in at most one session, so that two peers never ship the same rows. A session never waits for a
 * lock, which rules out deadlocks: it reports the partition as busy, and the scheduler retries.
 */
export class PartitionLocks {
  readonly #holders = new Map<number, object>()

  get held(): number {
    return this.#holders.size
  }

  /** Locks and returns the partitions that no other holder has locked. */
  take(partitions: readonly number[], holder: object): number[] {
    const taken = partitions.filter((p) => (this.#holders.get(p) ?? holder) === holder)
    for (const partition of taken) this.#holders.set(partition, holder)
    return taken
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
