import type { Hold } from '../../process/fair-share.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import type { ReadAnswer, VersionsAnswer } from './read-quorum-tally.ts'
import type { NodeAnswer, NodeRead, ReplicaReader } from './replica-reader.ts'

const overloaded: ReadAnswer = { kind: 'overloaded' }

/**
 * Fetches the copies that nodes have withheld from one read because they are large. It reserves memory for each copy
 * first, and holds that memory until `release`.
 */
export class LargeCopies {
  readonly #context: CoordinatorContext
  readonly #reader: ReplicaReader
  readonly #request: Hold
  readonly #holds: Hold[] = []
  /** The fetch of this node's row. Peers wait for it, because an equal copy need not be sent. */
  #ownRow: Promise<ReadAnswer> | null = null
  /** The fetches that wait for memory on this node. */
  waiting = 0

  /** `request` is the memory of the client's request, if there is one. */
  constructor(context: CoordinatorContext, reader: ReplicaReader, request: Hold | undefined) {
    this.#context = context
    this.#reader = reader
    this.#request = context.memory.partOf(request)
  }

  /** Repeats a read whose object of `bytes` was withheld. It waits for memory only while `isWanted` holds. */
  async fetch(read: NodeRead, bytes: number, isWanted: () => boolean): Promise<ReadAnswer> {
    if (read.node === this.#context.selfId) {
      const fetching = this.#reserveAndRead(read, bytes, isWanted)
      if (!read.fallback) this.#ownRow = fetching
      return fetching
    }
    const own = read.own ?? (await this.#ownRow)
    if (own === read.own || own?.kind !== 'versions')
      return this.#reserveAndRead(read, bytes, isWanted)
    return this.#compareFirst({ ...read, own }, isWanted)
  }

  release(): void {
    for (const hold of this.#holds.splice(0)) hold.release()
  }

  async #compareFirst(read: NodeRead & { own: VersionsAnswer }, isWanted: () => boolean) {
    const answer = await this.#read(read)
    return answer.kind === 'withheld' ? this.#reserveAndRead(read, answer.bytes, isWanted) : answer
  }

  async #reserveAndRead(read: NodeRead, bytes: number, isWanted: () => boolean) {
    const { clock } = this.#context
    const hold = this.#request.part()
    this.#holds.push(hold)
    // The object may grow between two attempts.
    for (let reservedBytes = bytes; ; ) {
      const waitMs = isWanted() ? read.deadlineMs - clock.monotonic() : 0
      this.waiting++
      const hasRoom = await hold.reserve(reservedBytes - hold.amount, waitMs)
      this.waiting--
      if (!hasRoom) return overloaded
      const answer = await this.#read({ ...read, reservedBytes })
      if (answer.kind !== 'withheld') return answer
      if (answer.bytes <= reservedBytes) return { kind: 'failed' } as const
      reservedBytes = answer.bytes
    }
  }

  #read(read: NodeRead): Promise<NodeAnswer> {
    return new Promise((done) => this.#reader.read(read, done))
  }
}
