import { assert } from '../../core/assert.ts'
import { AnnealError, messageOf } from '../../core/errors.ts'
import { batchBytesMax } from '../../core/limits.ts'
import type { Timers } from '../../core/ports.ts'
import { areFilesDamaged, hasMetFullDisk, isTransient } from './damage.ts'
import { bytesInTables, type DatabaseOperation, operationBytes } from './database.ts'

export interface BatchReport {
  readonly operations: number
  readonly bytes: number
}

export interface GroupCommitOptions {
  readonly write: (operations: DatabaseOperation[]) => Promise<void>
  readonly timers: Timers
  /** Bytes that may wait to be written before further writes are refused, if `fileBytes` of them go to value files. */
  readonly pendingBytesMax: (fileBytes: number) => number
  /** Called after a batch is written, before its promise resolves. */
  readonly onBatch: (report: BatchReport) => void
  /** Called once, when a batch fails. All unwritten operations are lost. */
  readonly onFailure: (error: AnnealError) => void
}

interface Batch {
  readonly operations: DatabaseOperation[]
  readonly durable: PromiseWithResolvers<void>
  bytes: number
  largeBytes: number
  fileBytes: number
}

/**
 * Gathers operations while the previous batch is being written. A failed batch is never retried: the kernel may have
 * dropped the dirty pages and report the next fsync as a success (Rebello et al., "Can applications recover from fsync
 * failures?", 2020).
 */
export class GroupCommit {
  readonly #options: GroupCommitOptions
  #open: Batch | null = null
  #writing: Batch | null = null
  #pendingBytes = 0
  /** The part of the pending bytes that is in large operations. */
  #largeBytes = 0
  /** The part of the other pending bytes that goes to value files. */
  #fileBytes = 0
  #failure: AnnealError | null = null

  constructor(options: GroupCommitOptions) {
    this.#options = options
  }

  get pendingBytes(): number {
    return this.#pendingBytes
  }

  get failure(): AnnealError | null {
    return this.#failure
  }

  /**
   * Whether further writes are accepted. Large operations do not count, or one large value would get all small writes
   * refused. See `isBacklogged`.
   */
  get hasRoom(): boolean {
    return this.#pendingBytes - this.#largeBytes < this.#options.pendingBytesMax(this.#fileBytes)
  }

  /** Whether a large write should wait for `written`. It need not if `checkRoom` refuses it anyway. */
  get isBacklogged(): boolean {
    return this.hasRoom && this.#pendingBytes >= this.#options.pendingBytesMax(this.#fileBytes)
  }

  /** Errors: `overloaded` if too many bytes are pending; the failure of an earlier batch. */
  checkRoom(): void {
    if (this.#failure !== null) throw this.#failure
    if (!this.hasRoom) {
      const message = 'the disk cannot keep up with the writes and their compactions; try again'
      throw new AnnealError('overloaded', message)
    }
  }

  /** Adds to the open batch and returns that batch's promise. */
  add(operations: readonly DatabaseOperation[]): Promise<void> {
    if (this.#failure !== null) throw this.#failure
    const batch = this.#open ?? this.#openBatch()
    for (const operation of operations) {
      const bytes = operationBytes(operation)
      batch.operations.push(operation)
      batch.bytes += bytes
      this.#pendingBytes += bytes
      const largeBytes = bytes > batchBytesMax ? bytes : 0
      batch.largeBytes += largeBytes
      this.#largeBytes += largeBytes
      const fileBytes = largeBytes > 0 ? 0 : bytes - bytesInTables(operation)
      batch.fileBytes += fileBytes
      this.#fileBytes += fileBytes
    }
    return batch.durable.promise
  }

  /** Resolves when everything added so far is written. */
  written(): Promise<void> {
    if (this.#failure !== null) return Promise.reject(this.#failure)
    return (this.#open ?? this.#writing)?.durable.promise ?? Promise.resolve()
  }

  /** Like `written`, but also waits for operations added meanwhile. */
  async drained(): Promise<void> {
    while (this.#open !== null || this.#writing !== null) {
      await (this.#open ?? this.#writing)?.durable.promise
    }
    if (this.#failure !== null) throw this.#failure
  }

  #openBatch(): Batch {
    assert(this.#open === null, 'one batch is open at a time')
    const durable = Promise.withResolvers<void>()
    // A failed batch without a waiter must not be an unhandled rejection.
    durable.promise.catch(() => {})
    const batch: Batch = { operations: [], durable, bytes: 0, largeBytes: 0, fileBytes: 0 }
    this.#open = batch
    if (this.#writing === null) this.#options.timers.atEndOfTick(() => this.#writeNext())
    return batch
  }

  #writeNext(): void {
    const batch = this.#open
    if (batch === null || this.#writing !== null || this.#failure !== null) return
    this.#open = null
    this.#writing = batch
    this.#options.write(batch.operations).then(
      () => this.#written(batch),
      (error: unknown) => this.#fail(batch, error)
    )
  }

  #written(batch: Batch): void {
    assert(this.#writing === batch, 'batches are written one at a time, in order')
    this.#writing = null
    this.#pendingBytes -= batch.bytes
    this.#largeBytes -= batch.largeBytes
    this.#fileBytes -= batch.fileBytes
    assert(this.#pendingBytes === (this.#open?.bytes ?? 0), 'only the open batch is still pending')
    this.#options.onBatch({ operations: batch.operations.length, bytes: batch.bytes })
    batch.durable.resolve()
    this.#writeNext()
  }

  #fail(batch: Batch, error: unknown): void {
    assert(this.#failure === null, 'no batch is written after a failed one')
    const message = `a write to the database failed: ${messageOf(error)}. The node stops serving. ${whatToDo(error)}`
    const failure = new AnnealError('internal', message, {}, error)
    this.#failure = failure
    batch.durable.reject(failure)
    this.#open?.durable.reject(failure)
    this.#writing = null
    this.#open = null
    this.#options.onFailure(failure)
  }
}

function whatToDo(error: unknown): string {
  if (areFilesDamaged(error)) {
    return 'The files are damaged: the node sets its database aside, and fetches its data from the other replicas. If it has the only copy, it stops: run `anneal salvage` then. If it does not come back otherwise, move the data directory away and start it again.'
  }
  if (hasMetFullDisk(error)) {
    return 'The disk was full: the node reopens its database. If it does not come back, free some space and start it again.'
  }
  return isTransient(error)
    ? 'The process ran out of file descriptors: raise the limit (`ulimit -n`) of its shell, service or container, then start the node again.'
    : 'Check the disk (space, permissions, kernel log), then start the node again.'
}
