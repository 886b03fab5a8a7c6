import { assert } from '../../core/assert.ts'
import { type Deadlines, tooLate, withTimeLimit } from '../../core/waiting.ts'

/** Concurrent tasks whose results one caller takes in the order in which the tasks finish. */
export class TaskSet<T> {
  readonly #deadlines: Deadlines
  readonly #finished: Promise<T>[] = []
  #size = 0
  #onFinished = () => {}

  constructor(deadlines: Deadlines) {
    this.#deadlines = deadlines
  }

  /** The number of tasks whose result has not been taken. */
  get size(): number {
    return this.#size
  }

  add(task: Promise<T>): void {
    const finish = () => {
      this.#finished.push(task)
      this.#onFinished()
    }
    this.#size++
    task.then(finish, finish)
  }

  /** Takes the next result, or throws the error of that task. Resolves with `tooLate` if no task finishes within `limitMs`. */
  async next(limitMs = Infinity): Promise<T | typeof tooLate> {
    assert(this.#size > 0, 'a request waits only while it has a task')
    if (this.#finished.length === 0) {
      const { promise, resolve } = Promise.withResolvers<void>()
      this.#onFinished = resolve
      await withTimeLimit(this.#deadlines, limitMs, promise)
    }
    const task = this.#finished.shift()
    if (task === undefined) return tooLate
    this.#size--
    return await task
  }
}
