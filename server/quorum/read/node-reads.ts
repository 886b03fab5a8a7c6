import type { Deadline } from '../../../core/tick.ts'
import { noteWait } from '../../../core/trace.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { transferMs } from '../../process/request-memory.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { LargeCopies, type ReadClient } from './large-copies.ts'
import type { ReadAnswer, VersionsAnswer } from './read-tally.ts'
import type { NodeRead, ReplicaReader } from './replica-reader.ts'

/** Below the least delay of a speculation, so that a slow disk here does not make the peers look slow. */
const ownRowWaitMs = 3

/** The time limit of a quorum read. It lasts across restarts. */
export class ReadDeadline {
  timeoutMs: number
  readonly #startedMs: number
  /** The timeout of a small object. Null if the client has chosen the timeout, which then never grows. */
  readonly #defaultMs: number | null

  constructor(startedMs: number, timeoutMs: number, isDefault: boolean) {
    this.#startedMs = startedMs
    this.timeoutMs = timeoutMs
    this.#defaultMs = isDefault ? timeoutMs : null
  }

  get atMs(): number {
    return this.#startedMs + this.timeoutMs
  }

  allowFor(objectBytes: number): void {
    if (this.#defaultMs === null) return
    this.timeoutMs = Math.max(this.timeoutMs, this.#defaultMs + transferMs(objectBytes))
  }
}

/** The quorum read to which the node reads belong. */
interface QuorumRead {
  readonly key: ObjectKey
  readonly deadline: ReadDeadline
  readonly client: ReadClient
  /** Receives an error that the callback of a large copy has thrown. */
  readonly fail: (thrown: unknown) => void
}

/**
 * The reads of single nodes for one quorum read. This node's row comes first, so that a peer with an equal row need not
 * send it. A copy that a node withholds because it is large is fetched once there is memory for it.
 */
export class NodeReads {
  /** A replica that is asked only to find out whether it is stale. */
  spare: string | null = null
  readonly #context: CoordinatorContext
  readonly #reader: ReplicaReader
  readonly #quorumRead: QuorumRead
  /** This node's row, set at most once. */
  #own: VersionsAnswer | null = null
  /** Not null while this node's row is being read from disk: the steps that wait for its hash. */
  #afterOwnRow: (() => void)[] | null = null
  /** Ends that wait if this node's disk is slow. */
  #ownRowTimer: Deadline | null = null
  /** Null until a node withholds a large copy. Released after `close`, once no read is open. */
  #large: LargeCopies | null = null
  #openReads = 0
  #isClosed = false

  constructor(context: CoordinatorContext, reader: ReplicaReader, quorumRead: QuorumRead) {
    this.#context = context
    this.#reader = reader
    this.#quorumRead = quorumRead
  }

  get waitsForMemory(): boolean {
    return this.#large?.waitsForMemory === true
  }

  get waitsForOwnRow(): boolean {
    return this.#afterOwnRow !== null
  }

  /** Reads a node's row or, with `fallback`, its hints, and calls `done` once. */
  read(node: string, fallback: boolean, done: (answer: ReadAnswer) => void): void {
    const { key, deadline } = this.#quorumRead
    const read = {
      node,
      fallback,
      key,
      deadlineMs: deadline.atMs,
      own: this.#own,
      reservedBytes: 0,
      trace: this.#quorumRead.client.trace,
      isSpare: node === this.spare && !fallback
    }
    const onAnswer = (answer: ReadAnswer) => {
      this.#openReads--
      if (!this.#isClosed) noteWait(this.#quorumRead.client.trace, node)
      try {
        done(answer)
      } finally {
        this.#releaseIfOver()
      }
    }
    this.#openReads++
    this.#reader.read(read, (answer) => {
      if (answer.kind !== 'withheld') return onAnswer(answer)
      this.#fetchLarge(read, answer.bytes).then(onAnswer).catch(this.#quorumRead.fail)
    })
  }

  /** Begins the wait for this node's row. `noteOwnRow` ends it. */
  expectOwnRow(): void {
    this.#afterOwnRow = []
  }

  /** Defers a step while `waitsForOwnRow` holds, but for a few milliseconds at most. */
  afterOwnRow(step: () => void): void {
    this.#afterOwnRow?.push(step)
    this.#ownRowTimer ??= this.#context.tick.deadline(
      () => this.#stopWaitingForOwnRow(),
      ownRowWaitMs
    )
  }

  noteOwnRow(answer: ReadAnswer): void {
    if (answer.kind === 'versions') this.#own = answer
    this.#stopWaitingForOwnRow()
  }

  /** Call this when the quorum read has ended. Open reads still finish, but no longer wait for memory. */
  close(): void {
    this.#isClosed = true
    this.#large?.stopWaiting()
    this.#releaseIfOver()
  }

  #stopWaitingForOwnRow(): void {
    const steps = this.#afterOwnRow ?? []
    this.#afterOwnRow = null
    this.#ownRowTimer?.cancel()
    this.#ownRowTimer = null
    for (const step of steps) step()
  }

  #fetchLarge(read: NodeRead, bytes: number): Promise<ReadAnswer> {
    const { deadline, client } = this.#quorumRead
    deadline.allowFor(bytes)
    this.#large ??= new LargeCopies(this.#context, this.#reader, client)
    if (this.#isClosed) this.#large.stopWaiting()
    return this.#large
      .fetch({ ...read, deadlineMs: deadline.atMs }, bytes)
      .catch((): ReadAnswer => ({ kind: 'failed' }))
  }

  #releaseIfOver(): void {
    if (this.#isClosed && this.#openReads === 0) this.#large?.release()
  }
}
