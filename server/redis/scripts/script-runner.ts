import { once } from 'node:events'
import { extname } from 'node:path'
import { Worker } from 'node:worker_threads'
import { LRUCache } from 'lru-cache'
import { AnnealError, codeOf } from '../../../core/errors.ts'
import { collectionCache } from '../commands/collection-cache.ts'
import { type ScriptJob, type ScriptResult, stoppedResult } from './script-job.ts'

const scriptMsMax = 1000
const waitMsMax = 3000
/** After a script, its connection goes behind the others for this many times the script's duration. */
const penaltyFactor = 100
const workerHeapMibMax = 256

interface WaitingJob extends PromiseWithResolvers<ScriptResult> {
  readonly job: ScriptJob
  readonly queuedMs: number
}

/**
 * Runs scripts one at a time in a worker thread. Lua cannot be interrupted, so a script that misses its
 * deadline ends the thread, and the next script starts a new one. An idle thread does not keep the process alive.
 */
export class ScriptRunner {
  #worker: Worker | null = null
  #isServing = false
  /** When the first thread became ready. On a busy machine its start takes seconds, and no script is to blame for that. */
  #readyMs: number | null = null
  /** The waiting jobs of each connection, in order. */
  readonly #queues = new Map<string, WaitingJob[]>()
  /** When the penalty of each connection ends, by `performance.now`. */
  readonly #penalties = new LRUCache<string, number>({ max: 10_000 })

  /** An error of the script is part of its result. Errors: `overloaded` if the job has waited too long. */
  run(job: ScriptJob): Promise<ScriptResult> {
    const waiting = { job, queuedMs: performance.now(), ...Promise.withResolvers<ScriptResult>() }
    this.#queues.getOrInsertComputed(job.sender.connection, () => []).push(waiting)
    if (!this.#isServing) void this.#serve()
    return waiting.promise
  }

  async #serve(): Promise<void> {
    this.#isServing = true
    for (let next = this.#takeNext(); next !== undefined; next = this.#takeNext())
      await this.#execute(next.job).then(next.resolve, next.reject)
    this.#isServing = false
  }

  /** Takes the job that was due first. Without the penalties, a short script would wait for every endless one before it. */
  #takeNext(): WaitingJob | undefined {
    let first: { queue: WaitingJob[]; dueMs: number } | undefined
    for (const [connection, queue] of this.#queues) {
      while (queue[0] !== undefined && this.#waitMsOf(queue[0]) > waitMsMax) {
        const message = `the script has waited ${waitMsMax} ms for other scripts, and has not run; retry`
        queue.shift()?.reject(new AnnealError('overloaded', message, { applied: false }))
      }
      const [head] = queue
      if (head === undefined) {
        this.#queues.delete(connection)
        continue
      }
      const dueMs = Math.max(head.queuedMs, this.#penalties.get(connection) ?? 0)
      if (first === undefined || dueMs < first.dueMs) first = { queue, dueMs }
    }
    return first?.queue.shift()
  }

  #waitMsOf({ queuedMs }: WaitingJob): number {
    return performance.now() - Math.max(queuedMs, this.#readyMs ?? Infinity)
  }

  async #execute(job: ScriptJob): Promise<ScriptResult> {
    this.#worker ??= await startWorker()
    const worker = this.#worker
    const startMs = performance.now()
    this.#readyMs ??= startMs
    const deadline = new AbortController()
    // After a pause of the event loop, the timer fires before a result that has arrived meanwhile is read.
    const timer = setTimeout(() => setImmediate(() => deadline.abort()), scriptMsMax)
    try {
      worker.postMessage(job)
      const [result] = await once(worker, 'message', { signal: deadline.signal })
      return result
    } catch (thrown) {
      this.#worker = null
      await worker.terminate()
      if (deadline.signal.aborted)
        return stoppedResult(`it has run for more than ${scriptMsMax} ms`)
      if (codeOf(thrown) === 'ERR_WORKER_OUT_OF_MEMORY')
        return stoppedResult('its arguments or its replies need too much memory')
      throw thrown
    } finally {
      clearTimeout(timer)
      const endMs = performance.now()
      this.#penalties.set(job.sender.connection, endMs + penaltyFactor * (endMs - startMs))
    }
  }
}

async function startWorker(): Promise<Worker> {
  // The extension differs between the source and the bundle.
  const program = new URL(`./script-worker${extname(import.meta.url)}`, import.meta.url)
  const worker = new Worker(program, {
    workerData: collectionCache.bytesMax,
    resourceLimits: { maxOldGenerationSizeMb: workerHeapMibMax }
  })
  // `once` reports an error to the job that is running. Any other error must not end the process.
  worker.on('error', () => {})
  await once(worker, 'message')
  worker.unref()
  return worker
}

/** The first script of the process starts its thread. */
export const scriptRunner = new ScriptRunner()
