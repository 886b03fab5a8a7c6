/** Runs asynchronous tasks one after another, in the order of their arrival. */
export class Mutex {
  #last: Promise<unknown> = Promise.resolve()

  /** Runs `task` once all earlier tasks have ended, even if they have failed. */
  run<T>(task: () => Promise<T>): Promise<T> {
    const result = this.#last.then(task)
    this.#last = result.catch(() => {})
    return result
  }
}
