import { AnnealError, logIfBug } from '../../../core/errors.ts'
import { noteWait } from '../../../core/trace.ts'
import { withTimeLimit } from '../../../core/waiting.ts'
import type { Ring } from '../../../ring/ring.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { LargeCopies } from './large-copies.ts'
import { EpochMismatch, type ReadAttempt } from './read-attempt.ts'
import type { ReadAnswer, VersionsAnswer } from './read-tally.ts'
import type { NodeRead, ReplicaReader } from './replica-reader.ts'

/** Below the least delay of a speculation, so that a slow disk here does not make the peers look slow. */
const ownRowWaitMs = 3

/**
 * The reads of single nodes for one attempt of a read. This node's row comes first, so that a peer with an equal row need
 * not send it. A copy that a node withholds because it is large is fetched once there is memory for it.
 *
 * Each read ends by the deadline. Errors: EpochMismatch.
 */
export class NodeReads {
  /** Resolves when this node's row has been read, but after a few milliseconds at most. Null if no read waits for the disk. */
  ownRowWait: Promise<unknown> | null = null
  isClosed = false
  readonly #context: CoordinatorContext
  readonly #reader: ReplicaReader
  readonly #attempt: ReadAttempt
  readonly #ring: Ring
  #ownRow: VersionsAnswer | null = null
  /** Null unless a node has withheld a large copy. Released after `close`, once no read is open. */
  #large: LargeCopies | null = null
  #openReads = 0

  constructor(context: CoordinatorContext, reader: ReplicaReader, attempt: ReadAttempt) {
    this.#context = context
    this.#reader = reader
    this.#attempt = attempt
    this.#ring = context.cluster.ring
  }

  get waitsForMemory(): boolean {
    return this.#large?.waitsForMemory === true
  }

  /** Reads this node's row. Later reads send its hash to the peers. */
  readOwnRow(): Promise<ReadAnswer> {
    const { selfId, deadlines } = this.#context
    const reading = this.readRow(selfId)
    // After a hit in the cache, the peers are asked at once. The next read of this tick then sees which peer gets a
    // message anyway, and prefers it.
    if (this.#ownRow === null)
      this.ownRowWait = withTimeLimit(deadlines, ownRowWaitMs, Promise.allSettled([reading]))
    return reading
  }

  readRow(node: string): Promise<ReadAnswer> {
    return this.#read(node, false)
  }

  readHints(node: string): Promise<ReadAnswer> {
    return this.#read(node, true)
  }

  /** Open reads still finish after this call, but no longer wait for memory. */
  close(): void {
    this.isClosed = true
    this.#large?.stopWaiting()
    this.#releaseIfOver()
  }

  async #read(node: string, fallback: boolean): Promise<ReadAnswer> {
    const { read, deadline, isLast } = this.#attempt
    const request: NodeRead = {
      node,
      fallback,
      key: read.key,
      deadlineMs: deadline.atMs,
      own: this.#ownRow,
      reservedBytes: 0,
      trace: read.trace
    }
    this.#openReads++
    try {
      const reading = this.#reader.read(request)
      const first = reading instanceof Promise ? await reading : reading
      const answer =
        first.kind === 'withheld' ? await this.#fetchLarge(request, first.bytes) : first
      if (node === this.#context.selfId && !fallback && answer.kind === 'versions')
        this.#ownRow = answer
      if (!this.isClosed) noteWait(read.trace, node)
      if (answer.kind !== 'epoch' && this.#context.cluster.ring === this.#ring) return answer
      if (isLast) return { kind: 'epoch' }
      throw new EpochMismatch(node)
    } finally {
      this.#openReads--
      this.#releaseIfOver()
    }
  }

  #fetchLarge(request: NodeRead, bytes: number): Promise<ReadAnswer> {
    const { read, deadline } = this.#attempt
    if (read.isForwarded) throw new AnnealError('overloaded', 'the object is too large to forward')
    deadline.allowFor(bytes)
    this.#large ??= new LargeCopies(this.#context, this.#reader, read)
    if (this.isClosed) this.#large.stopWaiting()
    return this.#large
      .fetch({ ...request, deadlineMs: deadline.atMs }, bytes)
      .catch((thrown): ReadAnswer => {
        logIfBug(this.#context.log, thrown)
        return { kind: 'failed' }
      })
  }

  #releaseIfOver(): void {
    if (this.isClosed && this.#openReads === 0) this.#large?.release()
  }
}
