import { tooLate, withTimeLimit } from '../../../core/waiting.ts'
import type { Hold } from '../../process/fair-share.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { KeyRead } from './key-read.ts'
import type { ReadAnswer } from './read-tally.ts'
import type { NodeRead, ReplicaReader } from './replica-reader.ts'

/**
 * Fetches the copies that nodes have withheld from one read because they are large. It reserves memory for each copy
 * first, and holds that memory until `release`.
 */
export class LargeCopies {
  readonly #context: CoordinatorContext
  readonly #reader: ReplicaReader
  readonly #caller: KeyRead['caller']
  readonly #request: Hold
  readonly #holds: Hold[] = []
  /** The holds that wait for memory on this node. */
  readonly #waiting = new Set<Hold>()
  #mayWait = true
  /** The first fetch of a replica's row. Further peers wait for it, because an equal copy need not be sent. */
  #first: Promise<ReadAnswer> | null = null

  constructor(context: CoordinatorContext, reader: ReplicaReader, { caller, memory }: KeyRead) {
    this.#context = context
    this.#reader = reader
    this.#caller = caller
    this.#request = context.memory.partOf(memory)
  }

  get waitsForMemory(): boolean {
    return this.#waiting.size > 0
  }

  /** Repeats a read whose object of `bytes` was withheld. */
  fetch(read: NodeRead, bytes: number): Promise<ReadAnswer> {
    const isPeer = read.node !== this.#context.selfId
    if (this.#first !== null && isPeer) return this.#fetchIfDifferent(this.#first, read, bytes)
    const fetching = this.#reserveAndRead(read, bytes)
    if (!read.fallback) this.#first ??= fetching
    return fetching
  }

  /** From now on, a fetch that finds no free memory ends as `overloaded`. */
  stopWaiting(): void {
    this.#mayWait = false
    for (const hold of this.#waiting) hold.release()
  }

  release(): void {
    for (const hold of this.#holds.splice(0)) hold.release()
  }

  async #fetchIfDifferent(fetching: Promise<ReadAnswer>, read: NodeRead, bytes: number) {
    const { clock, deadlines } = this.#context
    // The node of the first fetch may have stopped, and the others must still have time to answer.
    const first = await withTimeLimit(
      deadlines,
      (read.deadlineMs - clock.monotonic()) / 2,
      fetching
    )
    if (first === tooLate || first.kind !== 'versions' || first === read.own)
      return this.#reserveAndRead(read, bytes)
    // The watermark belongs to the node that sent the first copy.
    const own = {
      kind: 'versions',
      versions: first.versions,
      objectHash: first.objectHash
    } as const
    const answer = await this.#reader.read({ ...read, own })
    if (answer.kind !== 'withheld') return answer
    return this.#reserveAndRead({ ...read, own }, answer.bytes)
  }

  async #reserveAndRead(read: NodeRead, bytes: number): Promise<ReadAnswer> {
    const { clock } = this.#context
    const hold = this.#request.part()
    this.#holds.push(hold)
    // The object may grow between two attempts.
    for (let reservedBytes = bytes; ; ) {
      const waitMs = this.#mayWait ? read.deadlineMs - clock.monotonic() : 0
      this.#waiting.add(hold)
      const hasRoom = await hold.reserve(reservedBytes - hold.amount, waitMs)
      this.#waiting.delete(hold)
      // `stopWaiting` may have released the hold just after its grant.
      if (!hasRoom || hold.amount === 0 || this.#caller?.isConnected === false)
        return { kind: 'overloaded' }
      const answer = await this.#reader.read({ ...read, reservedBytes })
      if (answer.kind !== 'withheld') return answer
      if (answer.bytes <= reservedBytes) return { kind: 'failed' }
      reservedBytes = answer.bytes
    }
  }
}
