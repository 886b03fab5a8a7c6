/** A first-in, first-out lock for async work. */
export class Gate {
  #taken = false
  readonly #waiting: (() => void)[] = []

  /** Runs `work` while holding the lock. */
  async inside<T>(work: () => Promise<T>): Promise<T> {
    await this.#enter()
    try {
      return await work()
    } finally {
      this.#leave()
    }
  }

  /** Releases the held lock until `awaited` settles. */
  async outside<T>(awaited: Promise<T>): Promise<T> {
    this.#leave()
    try {
      return await awaited
    } finally {
      await this.#enter()
    }
  }

  async #enter(): Promise<void> {
    if (this.#taken) await new Promise<void>((resolve) => this.#waiting.push(resolve))
    this.#taken = true
  }

  #leave(): void {
    const next = this.#waiting.shift()
    if (next === undefined) this.#taken = false
    else next()
  }
}
