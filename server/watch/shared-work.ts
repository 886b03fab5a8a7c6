/**
 * Runs a bounded number of tasks at once, in the order of their arrival. Callers share a task of the same name only until
 * it starts, so no caller gets a result from before its call.
 */
export class SharedWork {
  readonly #waiting = new Map<unknown, { start: () => void; result: Promise<unknown> }>()
  #free: number

  constructor(concurrency: number) {
    this.#free = concurrency
  }

  /** All tasks of one name must have the same type of result. */
  run<Result>(name: unknown, task: () => Promise<Result>): Promise<Result> {
    const waiting = this.#waiting.get(name)
    if (waiting !== undefined) return waiting.result as Promise<Result>
    const turn = Promise.withResolvers<void>()
    const result = turn.promise.then(task).finally(() => {
      this.#free++
      this.#startNext()
    })
    this.#waiting.set(name, { start: turn.resolve, result })
    // The callers that the same event has woken join the task before it starts.
    queueMicrotask(() => this.#startNext())
    return result
  }

  #startNext(): void {
    for (const [name, { start }] of this.#waiting) {
      if (this.#free === 0) return
      this.#free--
      this.#waiting.delete(name)
      start()
    }
  }
}
