import { AnnealError } from '../../../core/errors.ts'
import type { Clock } from '../../../core/ports.ts'
import { transferMs } from '../../process/request-memory.ts'
import type { QuorumNumbers } from '../quorum.ts'
import type { KeyRead } from './key-read.ts'

/** One run of a read, on one ring. A ring epoch mismatch starts another attempt under the same deadline. */
export interface ReadAttempt {
  readonly read: KeyRead
  readonly deadline: ReadDeadline
  /** In the last attempt, an epoch mismatch counts as the failure of one node. */
  readonly isLast: boolean
}

/** The time limit of a read, by the monotonic clock. */
export class ReadDeadline {
  timeoutMs: number
  readonly #clock: Clock
  readonly #read: KeyRead
  readonly #startedMs: number

  constructor(clock: Clock, read: KeyRead) {
    this.#clock = clock
    this.#read = read
    this.#startedMs = clock.monotonic()
    this.timeoutMs = read.timeoutMs
  }

  get atMs(): number {
    return this.#startedMs + this.timeoutMs
  }

  get leftMs(): number {
    return Math.max(0, this.atMs - this.#clock.monotonic())
  }

  /** Adds the time for the transfer of a large object, unless the client has chosen the timeout. */
  allowFor(objectBytes: number): void {
    if (!this.#read.isDefaultTimeout) return
    this.timeoutMs = Math.max(this.timeoutMs, this.#read.timeoutMs + transferMs(objectBytes))
  }

  /** The error of a read whose time ran out while a replica checked with its peers. */
  missedInCheck(numbers: QuorumNumbers): AnnealError {
    const message = `the read did not finish within ${this.timeoutMs} ms: replicas that have just started or that disagree must check with their peers first; retry`
    return new AnnealError('timeout', message, numbers)
  }
}

/** Ends an attempt to read, because answers from two ring epochs do not form a quorum. */
export class EpochMismatch extends Error {
  readonly node: string

  constructor(node: string) {
    super(`node ${node} answered in another ring epoch`)
    this.node = node
  }
}
