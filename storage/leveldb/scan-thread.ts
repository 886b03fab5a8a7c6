import { extname } from 'node:path'
import { MessageChannel, Worker } from 'node:worker_threads'
import { messageOf } from '../../core/errors.ts'
import { scanThreadHeapMib } from '../../core/limits.ts'
import type { Log } from '../../core/ports.ts'
import type { LeafScan, LeafScanRequest } from '../rows/database.ts'
import { type ScanReads, serveReads } from './scan-reads.ts'

/** What `scan-worker.ts` is asked to do. It answers in order, and with null if a task has failed. */
export type ScanTask =
  | { readonly kind: 'leaves'; readonly request: LeafScanRequest; readonly treeKey: Uint8Array }
  | { readonly kind: 'table'; readonly path: string; readonly size: number }

interface PendingTask {
  readonly resolve: (answer: unknown) => void
  readonly timer: NodeJS.Timeout
  isOverdue: boolean
}

/** The thread ends after this time without a task. The steps of a scrub follow each other sooner. */
const idleMs = 10_000
/**
 * On a saturated machine, the thread gets hardly any processor time. After this wait the event loop does the work itself,
 * and goes on doing so until the thread has answered.
 */
const answerMsMax = 2000

/**
 * Verifies rows and tables in a thread of the lowest priority, which has a heap of its own. The thread only confirms that
 * data is intact. Whenever it does not, for whatever reason, the caller repeats the work on the event loop.
 */
export class ScanThread {
  readonly #log: Pick<Log, 'warn'> | null
  /** Oldest first. */
  readonly #pending: PendingTask[] = []
  /** `ended` is final: the database is closing, or the thread has failed. */
  #worker: Worker | 'idle' | 'ended' = 'idle'
  #idleTimer: NodeJS.Timeout | undefined
  /** Resolves when all threads that were started have exited. */
  #exited = Promise.resolve()

  constructor(log: Pick<Log, 'warn'> | null) {
    this.#log = log
  }

  /** See `Levels.scanLeaves`. */
  async scanLeaves(
    request: LeafScanRequest,
    treeKey: Uint8Array,
    reads: ScanReads
  ): Promise<LeafScan | null> {
    if (this.#worker === 'idle') this.#start(reads)
    return (await this.#ask({ kind: 'leaves', request, treeKey })) as LeafScan | null
  }

  /** Whether the thread has verified a table. A table alone is not worth the start of a thread. */
  async confirmsTable(path: string, size: number): Promise<boolean> {
    return (await this.#ask({ kind: 'table', path, size })) === true
  }

  /** Ends the thread, and waits until it has exited. */
  close(): Promise<void> {
    this.#stop('ended')
    return this.#exited
  }

  #start(reads: ScanReads): void {
    try {
      // The extension differs between the source and the bundle.
      const program = new URL(`./scan-worker${extname(import.meta.url)}`, import.meta.url)
      const { port1, port2 } = new MessageChannel()
      const worker = new Worker(program, {
        workerData: port2,
        transferList: [port2],
        resourceLimits: {
          maxYoungGenerationSizeMb: scanThreadHeapMib.young,
          maxOldGenerationSizeMb: scanThreadHeapMib.old
        }
      })
      serveReads(port1, reads, () => this.#pending[0]?.isOverdue === false)
      const exited = new Promise<void>((resolve) => worker.once('exit', () => resolve()))
      this.#exited = this.#exited.then(() => exited)
      worker.on('message', (answer) => {
        if (this.#worker === worker) this.#answer(answer)
      })
      worker.on('error', (error) => this.#fail(error))
      this.#worker = worker
    } catch (thrown) {
      this.#fail(thrown)
    }
  }

  #ask(task: ScanTask): Promise<unknown> {
    const worker = this.#worker
    if (typeof worker === 'string' || this.#pending[0]?.isOverdue) return Promise.resolve(null)
    clearTimeout(this.#idleTimer)
    const { promise, resolve } = Promise.withResolvers()
    const giveUp = () => {
      pending.isOverdue = true
      resolve(null)
    }
    const pending = { resolve, timer: setTimeout(giveUp, answerMsMax), isOverdue: false }
    this.#pending.push(pending)
    worker.postMessage(task)
    return promise
  }

  #answer(answer: unknown): void {
    const pending = this.#pending.shift()
    if (pending === undefined) return
    clearTimeout(pending.timer)
    pending.resolve(answer)
    if (this.#pending.length === 0) this.#idleTimer = setTimeout(() => this.#stop('idle'), idleMs)
  }

  #fail(thrown: unknown): void {
    if (this.#worker === 'ended') return
    this.#log?.warn(
      { error: messageOf(thrown) },
      'the thread for the scrub has failed; the scrub and full repairs run on the event loop until the node restarts'
    )
    this.#stop('ended')
  }

  #stop(next: 'idle' | 'ended'): void {
    if (typeof this.#worker !== 'string') void this.#worker.terminate()
    this.#worker = next
    while (this.#pending.length > 0) this.#answer(null)
    clearTimeout(this.#idleTimer)
  }
}
