import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { Worker } from 'node:worker_threads'
import type { LifeReport } from '../life.ts'
import { describeParameters, drawParameters, type LifeParameters } from '../life-parameters.ts'

/** A life to run: a seed and parameter overrides. */
export interface LifeTask {
  readonly seed: number
  readonly override: Partial<LifeParameters>
  /** The invariants whose violation ends the life at once. By default, any violation does. */
  readonly endsAt?: readonly string[]
  /** Plays this script instead of a random life. */
  readonly script?: string | undefined
}

/** A worker's notice that it has loaded, or the result of a life. */
export type WorkerMessage =
  | { readonly kind: 'loaded' }
  | { readonly kind: 'lived'; readonly report: LifeReport }
  | { readonly kind: 'threw'; readonly stack: string }

export interface LifePoolOptions {
  /** The number of threads. Defaults to one per core. */
  readonly workers?: number
  /** Sources that replace files of the program, by the URL of the file. */
  readonly replacedFiles?: ReadonlyMap<string, string>
  /** The CPU time after which a life counts as endless. */
  readonly lifeCpuMsMax?: number
  readonly pollMs?: number
}

interface Job {
  readonly task: LifeTask
  readonly resolve: (report: LifeReport) => void
  readonly reject: (error: Error) => void
}

interface Thread {
  readonly worker: Worker
  isLoaded: boolean
  job: Job | null
  timer: NodeJS.Timeout | null
}

/**
 * Most lives take a few seconds, but one of ten nodes whose members keep changing can take a minute and a half. The
 * limit uses CPU time because wall time is unreliable on a busy machine.
 */
const lifeCpuMsMaxDefault = 300_000
const pollMsDefault = 30_000
/** Bounds the wait for a deadlocked thread, which uses no CPU time. */
const pollsMax = 60
const heapMebibytesMax = 1024
/** With a small young generation, garbage collection takes 8 % of the time. */
const youngMebibytes = 192

/**
 * Runs lives in worker threads. A life that throws or kills its thread is reported as an `exception` violation, and one
 * that hangs as `endless`.
 */
export class LifePool {
  readonly workers: number
  readonly #replacedFiles: ReadonlyMap<string, string>
  readonly #lifeCpuMsMax: number
  readonly #pollMs: number
  readonly #threads = new Set<Thread>()
  readonly #waiting: Job[] = []
  #closed = false

  constructor(options: LifePoolOptions = {}) {
    this.workers = Math.max(1, options.workers ?? availableParallelism())
    this.#replacedFiles = options.replacedFiles ?? new Map()
    this.#lifeCpuMsMax = options.lifeCpuMsMax ?? lifeCpuMsMaxDefault
    this.#pollMs = options.pollMs ?? pollMsDefault
  }

  /** Rejects if the program cannot be loaded, or if the pool closes while the task is queued. */
  run(task: LifeTask): Promise<LifeReport> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ task, resolve, reject })
      this.#assign()
    })
  }

  async close(): Promise<void> {
    this.#closed = true
    const closed = new Error('the pool was closed')
    for (const { reject } of this.#waiting.splice(0)) reject(closed)
    const threads = [...this.#threads]
    for (const thread of threads) {
      thread.job?.reject(closed)
      this.#release(thread)
    }
    await Promise.all(threads.map(({ worker }) => worker.terminate()))
  }

  #assign(): void {
    if (this.#waiting.length === 0 || this.#closed) return
    const idle = [...this.#threads].find((thread) => thread.isLoaded && thread.job === null)
    if (idle !== undefined) return this.#give(idle)
    const loading = [...this.#threads].filter((thread) => !thread.isLoaded).length
    if (this.#threads.size < this.workers && loading < this.#waiting.length) this.#startThread()
  }

  #give(thread: Thread): void {
    const job = this.#waiting.shift()
    if (job === undefined) return
    thread.job = job
    // Rejects if the thread has exited, which its event handlers report.
    this.#watch(thread, job).catch(() => {})
    thread.worker.postMessage(job.task)
  }

  async #watch(thread: Thread, job: Job): Promise<void> {
    const { worker } = thread
    const before = await worker.cpuUsage()
    for (let look = 1; thread.job === job; look++) {
      await new Promise((resolve) => {
        thread.timer = setTimeout(resolve, this.#pollMs)
      })
      const { user, system } = await worker.cpuUsage(before)
      if (thread.job !== job) return
      if ((user + system) / 1000 > this.#lifeCpuMsMax || look === pollsMax) break
    }
    if (thread.job !== job) return
    this.#threads.delete(thread)
    const limit = `${this.#lifeCpuMsMax} ms of CPU time`
    this.#fail(thread, 'endless', `the run did not end within ${limit}`)
    void worker.terminate()
  }

  #startThread(): void {
    const worker = new Worker(join(import.meta.dirname, 'worker.ts'), {
      workerData: this.#replacedFiles,
      resourceLimits: {
        maxOldGenerationSizeMb: heapMebibytesMax,
        maxYoungGenerationSizeMb: youngMebibytes
      }
    })
    const thread: Thread = { worker, isLoaded: false, job: null, timer: null }
    this.#threads.add(thread)
    worker.on('message', (message: WorkerMessage) => this.#heard(thread, message))
    worker.on('error', (error: Error) => {
      if (thread.isLoaded) this.#fail(thread, 'exception', error.stack ?? error.message)
      else this.#cannotLoad(error)
    })
    worker.on('exit', () => {
      this.#threads.delete(thread)
      this.#assign()
    })
  }

  #heard(thread: Thread, message: WorkerMessage): void {
    switch (message.kind) {
      case 'loaded':
        thread.isLoaded = true
        break
      case 'lived':
        thread.job?.resolve(message.report)
        this.#release(thread)
        break
      case 'threw':
        this.#fail(thread, 'exception', message.stack)
        break
    }
    this.#assign()
  }

  #fail(thread: Thread, invariant: string, detail: string): void {
    const { job } = thread
    if (job !== null) job.resolve(failedReport(job.task, invariant, detail))
    this.#release(thread)
  }

  #release(thread: Thread): void {
    if (thread.timer !== null) clearTimeout(thread.timer)
    thread.timer = null
    thread.job = null
  }

  #cannotLoad(cause: Error): void {
    const error = new Error(`the simulator cannot be loaded: ${cause.message}`, {
      cause
    })
    for (const { reject } of this.#waiting.splice(0)) reject(error)
  }
}

function failedReport(task: LifeTask, invariant: string, detail: string): LifeReport {
  const parameters = describeParameters({ ...drawParameters(task.seed), ...task.override })
  return {
    seed: task.seed,
    parameters,
    violations: [{ atMs: 0, invariant, detail, timeline: [] }],
    virtualMs: 0,
    operations: 0,
    acknowledged: 0,
    failed: 0,
    faults: 0,
    traceDigest: ''
  }
}
