export const recentIdsMax = 8192

/**
 * Detects duplicate request ids in a sliding window, so that a request that arrives twice runs once. Ids below the
 * window count as duplicates.
 */
export class RecentIds {
  readonly #seen = new Uint8Array(recentIdsMax)
  #highest = 0

  /** Records the id and returns whether it is a duplicate. */
  seen(id: number): boolean {
    if (id <= Math.max(0, this.#highest - recentIdsMax)) return true
    this.#riseTo(id)
    const place = id % recentIdsMax
    if (this.#seen[place] === 1) return true
    this.#seen[place] = 1
    return false
  }

  #riseTo(id: number): void {
    if (id - this.#highest >= recentIdsMax) this.#seen.fill(0)
    else {
      for (let next = this.#highest + 1; next <= id; next++) this.#seen[next % recentIdsMax] = 0
    }
    this.#highest = Math.max(this.#highest, id)
  }
}
