import TinyQueue from 'tinyqueue'

const slackMax = 1024

/** The minimum of a multiset, at 8 bytes per number. Uses lazy deletion: equal tops of the two heaps cancel out. */
export class MinimumTracker {
  #present = new TinyQueue<number>()
  #removed = new TinyQueue<number>()

  get size(): number {
    return this.#present.length - this.#removed.length
  }

  add(value: number): void {
    this.#present.push(value)
  }

  /** Removes a value, which must be present. */
  remove(value: number): void {
    this.#removed.push(value)
    // Removed values would pile up behind a minimum that stays.
    if (this.#removed.length > this.size + slackMax) this.#compact()
  }

  minimum(): number | null {
    while (this.#removed.length > 0 && this.#removed.peek() === this.#present.peek()) {
      this.#removed.pop()
      this.#present.pop()
    }
    return this.#present.peek() ?? null
  }

  #compact(): void {
    const present = Float64Array.from(this.#present.data).sort()
    const removed = Float64Array.from(this.#removed.data).sort()
    const left: number[] = []
    let at = 0
    for (const value of present) {
      if (removed[at] === value) at++
      else left.push(value)
    }
    this.#present = new TinyQueue(left)
    this.#removed = new TinyQueue()
  }
}
