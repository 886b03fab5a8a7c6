import type { Log, RandomSource, TimerHandle, Timers } from '../../core/ports.ts'

/** Does one slice of work and resolves with the delay before the next, in milliseconds. */
export type BackgroundTask = () => Promise<number>

interface BackgroundTasksOptions {
  readonly timers: Timers
  readonly random: RandomSource
  readonly log: Log
  /** The delay before the first run of a task, and after a failure. */
  readonly pollMs: number
  readonly tasks: Readonly<Record<string, BackgroundTask>>
}

/** Repeats tasks, with jitter so that nodes started together do not work in step. */
export class BackgroundTasks {
  readonly #options: BackgroundTasksOptions
  /** The timers of the tasks that wait for their next run, by name. */
  readonly #timers = new Map<string, TimerHandle>()
  readonly #lastRuns = new Map<string, Promise<void>>()
  #isStopped = false

  constructor(options: BackgroundTasksOptions) {
    this.#options = options
  }

  start(): void {
    const { tasks, pollMs } = this.#options
    for (const [name, task] of Object.entries(tasks)) this.#schedule(name, task, pollMs)
  }

  /** Runs a waiting task now. */
  wake(name: string): void {
    const [timer, task] = [this.#timers.get(name), this.#options.tasks[name]]
    if (timer === undefined || task === undefined) return
    this.#options.timers.clear(timer)
    this.#schedule(name, task, 0)
  }

  /** Resolves when the running tasks have ended. */
  async stop(): Promise<void> {
    this.#isStopped = true
    for (const timer of this.#timers.values()) this.#options.timers.clear(timer)
    await Promise.all(this.#lastRuns.values())
  }

  #schedule(name: string, task: BackgroundTask, delayMs: number): void {
    if (this.#isStopped) return
    const { timers, random } = this.#options
    const run = () => {
      this.#timers.delete(name)
      this.#lastRuns.set(name, this.#run(name, task))
    }
    this.#timers.set(name, timers.set(run, delayMs * (0.9 + random.fraction() / 5)))
  }

  async #run(name: string, task: BackgroundTask): Promise<void> {
    try {
      this.#schedule(name, task, await task())
    } catch (thrown) {
      // Retrying is safe: a storage failure stops the node by another path.
      if (this.#isStopped) return
      this.#options.log.warn({ task: name, error: String(thrown) }, 'a background task failed')
      this.#schedule(name, task, this.#options.pollMs)
    }
  }
}
