/** How long a reservation lasts. It outlasts the retry of a catch-up, and so expires only if that node has gone. */
const reservedMs = 30_000
/** A peer begins a turn at most this often. Short sessions of a slow peer could otherwise hold the locks without a gap. */
const turnEveryMs = 30_000

/** A session as a holder of locks. */
export interface Claim {
  readonly peer: string
  readonly catchesUp: boolean
  /** True for an initiator until its peer has answered the first roots. Its locks can be taken from it until then. */
  isTentative: boolean
  /** Ends the session and releases its locks, if it must give way to a session with that peer. See `mustGiveWay`. */
  giveWayTo(peer: string): void
}

/**
 * Keeps each partition in at most one session, so that two peers never ship the same rows. A session never waits for a
 * lock, which rules out deadlocks: it reports the partition as busy, and the scheduler retries.
 *
 * Nodes that call each other in a circle would all hold their own locks, and all be refused, again and again on a slow link. So
 * a tentative claim gives way to a peer with a lower id, and the session of the lowest id always proceeds.
 *
 * A partition that was busy for a catch-up is reserved for its retry. Otherwise the ordinary sessions over a hot key
 * could follow each other without a gap, and a membership change would never end.
 */
export class PartitionLocks {
  readonly #holders = new Map<number, Claim>()
  /** When each reservation ends, by the monotonic clock. */
  readonly #reservedUntilMs = new Map<number, number>()
  /** When the latest turn of each peer began, by the monotonic clock. */
  readonly #turnsMs = new Map<string, number>()

  get held(): number {
    return this.#holders.size
  }

  /** Locks and returns the partitions that are available to the claim. `goesFirst` is set for a peer with a lower id. */
  take(
    partitions: readonly number[],
    claim: Claim,
    { nowMs, goesFirst = false }: { readonly nowMs: number; readonly goesFirst?: boolean }
  ): number[] {
    for (const holder of new Set(partitions.map((partition) => this.#holders.get(partition))))
      holder?.giveWayTo(claim.peer)
    const isAvailable = (partition: number) => {
      const holder = this.#holders.get(partition)
      if (holder === claim) return true
      if (holder !== undefined && !(goesFirst && holder.isTentative)) return false
      const isReserved = (this.#reservedUntilMs.get(partition) ?? nowMs) > nowMs
      return claim.catchesUp || !(isReserved || holder?.catchesUp)
    }
    const taken = partitions.filter(isAvailable)
    if (claim.catchesUp) this.reserve(partitions, nowMs)
    for (const partition of taken) {
      this.#holders.set(partition, claim)
      if (claim.catchesUp) this.#reservedUntilMs.delete(partition)
    }
    return taken
  }

  /**
   * Returns the start of the turn that a new session belongs to. See `mustGiveWay`. Each catch-up has a turn of its own.
   * The peer's ordinary sessions could otherwise use up every turn, and a membership change would never end.
   */
  joinTurn({ peer, catchesUp }: Pick<Claim, 'peer' | 'catchesUp'>, nowMs: number): number {
    if (catchesUp) return nowMs
    const latestMs = this.#turnsMs.get(peer) ?? -Infinity
    if (nowMs < latestMs + turnEveryMs) return latestMs
    this.#turnsMs.set(peer, nowMs)
    return nowMs
  }

  isHeldBy(partition: number, claim: Claim): boolean {
    return this.#holders.get(partition) === claim
  }

  reserve(partitions: readonly number[], nowMs: number): void {
    for (const partition of partitions) this.#reservedUntilMs.set(partition, nowMs + reservedMs)
  }

  dropReservations(): void {
    this.#reservedUntilMs.clear()
  }

  /** Unlocks and returns the partitions that the claim holds. */
  release(partitions: readonly number[], claim: Claim): number[] {
    const released = partitions.filter((partition) => this.isHeldBy(partition, claim))
    for (const partition of released) this.#holders.delete(partition)
    return released
  }

  releaseAll(claim: Claim): void {
    this.release([...this.#holders.keys()], claim)
  }
}
