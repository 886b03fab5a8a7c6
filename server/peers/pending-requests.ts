const capacityMin = 64
const free = 0

/**
 * What waits for a response, by request id: a table of its own making (open addressing, linear probing) that is filled
 * and emptied without allocating. A Map would move its entries to a new table every few dozen requests. V8 keeps each
 * old table linked to its successor, so that one of them in the old generation holds all requests that have passed
 * through since, until the next full collection; copying those cost a tenth of a read.
 *
 * Ids are positive integers, each used once.
 */
export class PendingRequests<T> {
  #ids = new Float64Array(capacityMin)
  #entries: (T | undefined)[] = emptyEntries(capacityMin)
  #size = 0

  get size(): number {
    return this.#size
  }

  set(id: number, entry: T): void {
    if (this.#size * 2 >= this.#ids.length) this.#grow()
    this.#put(id, entry)
    this.#size++
  }

  has(id: number): boolean {
    return id > 0 && this.#ids[this.#slotOf(id)] === id
  }

  /** Removes a request; undefined where no such request waits. */
  take(id: number): T | undefined {
    const slot = this.#slotOf(id)
    if (id <= 0 || this.#ids[slot] !== id) return undefined
    const entry = this.#entries[slot]
    this.#removeAt(slot)
    this.#size--
    return entry
  }

  /** All that wait, the oldest first. */
  entries(): [id: number, entry: T][] {
    const entries: [number, T][] = []
    this.#entries.forEach((entry, slot) => {
      if (entry !== undefined) entries.push([this.#ids[slot] ?? free, entry])
    })
    return entries.sort(([a], [b]) => a - b)
  }

  clear(): void {
    this.#ids = new Float64Array(capacityMin)
    this.#entries = emptyEntries(capacityMin)
    this.#size = 0
  }

  /** The slot of the id, or the free one where it would go. Invariant: at least half of the slots are free. */
  #slotOf(id: number): number {
    let slot = this.#homeOf(id)
    while (this.#ids[slot] !== id && this.#ids[slot] !== free) slot = this.#homeOf(slot + 1)
    return slot
  }

  /** Where an id goes if that is free; by its last bits, however large it is. */
  #homeOf(id: number): number {
    return id & (this.#ids.length - 1)
  }

  /** How far the one in the slot was pushed on from its home. */
  #distanceAt(slot: number): number {
    return this.#homeOf(slot - (this.#ids[slot] ?? free))
  }

  /**
   * Whoever is further from home takes the slot (Celis, "Robin Hood hashing", 1986), so that those who were pushed on past a
   * slot follow it without a break: requests have consecutive ids, and nearly all of them are at home.
   */
  #put(id: number, entry: T): void {
    let [movingId, moving]: [number, T | undefined] = [id, entry]
    let slot = this.#homeOf(id)
    for (let distance = 0; this.#ids[slot] !== free; distance++) {
      const distanceThere = this.#distanceAt(slot)
      if (distanceThere < distance) {
        const there = this.#entries[slot]
        const idThere = this.#ids[slot] ?? free
        this.#ids[slot] = movingId
        this.#entries[slot] = moving
        movingId = idThere
        moving = there
        distance = distanceThere
      }
      slot = this.#homeOf(slot + 1)
    }
    this.#ids[slot] = movingId
    this.#entries[slot] = moving
  }

  // A gap would end the search for those that were pushed on past it, so each of these moves up.
  #removeAt(slot: number): void {
    let gap = slot
    let next = this.#homeOf(gap + 1)
    while (this.#ids[next] !== free && this.#distanceAt(next) > 0) {
      this.#ids[gap] = this.#ids[next] ?? free
      this.#entries[gap] = this.#entries[next]
      gap = next
      next = this.#homeOf(gap + 1)
    }
    this.#ids[gap] = free
    this.#entries[gap] = undefined
  }

  #grow(): void {
    const ids = this.#ids
    const entries = this.#entries
    this.#ids = new Float64Array(ids.length * 2)
    this.#entries = emptyEntries(ids.length * 2)
    entries.forEach((entry, slot) => {
      if (entry !== undefined) this.#put(ids[slot] ?? free, entry)
    })
  }
}

function emptyEntries(capacity: number): undefined[] {
  return Array.from({ length: capacity }, () => undefined)
}
