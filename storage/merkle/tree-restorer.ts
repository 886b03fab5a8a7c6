import { AnnealError, messageOf, notReady } from '../../core/errors.ts'
import type { Log, Timers } from '../../core/ports.ts'
import { createSleeper, type Sleeper } from '../../core/waiting.ts'
import { isTransient } from '../rows/damage.ts'
import { type RecountContext, recountLeaves } from './leaf-recount.ts'

const retryMs = 1000

/** Recounts distrusted leaves in the background, one partition at a time. Partitions that a caller waits for go first. */
export class TreeRestorer {
  readonly #context: RecountContext
  readonly #log: Log
  readonly #sleeper: Sleeper
  readonly #queued = new Set<number>()
  readonly #waiting = new Map<number, PromiseWithResolvers<void>>()
  #running: Promise<void> | null = null
  #stopped: AnnealError | null = null

  constructor(context: RecountContext, timers: Timers, log: Log) {
    this.#log = log
    this.#sleeper = createSleeper(timers)
    this.#context = context
    context.trees.followers.add({ needsRecount: (partition) => this.#enqueue(partition) })
  }

  /** See `TreeKeeper.ready`. */
  async ready(partition: number): Promise<void> {
    if (this.#context.trees.isTrusted(partition)) return
    if (this.#stopped !== null) throw this.#stopped
    const waiting = this.#waiting.getOrInsertComputed(partition, () => Promise.withResolvers())
    this.#enqueue(partition)
    return waiting.promise
  }

  async stop(): Promise<void> {
    this.#end(notReady('this node is stopping; try another one'))
    await this.#running
  }

  #enqueue(partition: number): void {
    this.#queued.add(partition)
    this.#running ??= this.#restoreAll()
  }

  async #restoreAll(): Promise<void> {
    // The read or write that found the damage must finish first. The wait also lets `#enqueue` set `#running` before the
    // end of this function clears it.
    await Promise.resolve()
    while (this.#stopped === null) {
      const [partition] = this.#waiting.size > 0 ? this.#waiting.keys() : this.#queued
      if (partition === undefined) break
      await this.#restore(partition).catch((error) => this.#failed(partition, error))
    }
    this.#running = null
  }

  async #restore(partition: number): Promise<void> {
    const { trees } = this.#context
    for (const range of trees.distrustedRanges(partition)) {
      if (this.#stopped !== null) return
      await recountLeaves(this.#context, { partition, ...range })
    }
    if (trees.isTrusted(partition)) this.#dequeue(partition)?.resolve()
  }

  async #failed(partition: number, error: unknown): Promise<void> {
    if (isTransient(error)) return this.#sleeper.sleep(retryMs)
    this.#log.warn({ partition, error }, 'cannot rebuild a Merkle tree')
    // A failed or closing store affects all partitions; an unreadable file may affect only this one.
    if (error instanceof AnnealError) return this.#end(error)
    const message = `rows of partition ${partition} cannot be read: ${messageOf(error)}. If this persists, move the data directory away and start again: the node fetches its data from the other replicas`
    this.#dequeue(partition)?.reject(new AnnealError('internal', message, { partition }, error))
  }

  #dequeue(partition: number): PromiseWithResolvers<void> | undefined {
    const waiting = this.#waiting.get(partition)
    this.#waiting.delete(partition)
    this.#queued.delete(partition)
    return waiting
  }

  #end(reason: AnnealError): void {
    this.#stopped ??= reason
    this.#sleeper.close()
    for (const partition of this.#waiting.keys()) this.#dequeue(partition)?.reject(reason)
  }
}
