import { readdir } from 'node:fs/promises'
import { sumOf } from '../../core/lists.ts'
import { type Database, type DatabaseOperation, operationBytes } from '../rows/database.ts'

/** LevelDB fills its write buffer in blocks of this size. An entry of up to a quarter of a block is never split. */
const blockBytes = 4096
/** The most that an entry takes on average beside its key and value: two lengths, a tag and a node of the skip list. */
const entryOverheadBytes = 40
/** How often the guard looks for a new log while one write buffer is filled. */
const looksPerBuffer = 32

/**
 * Lets no read outlive a flush. Every iterator and every `getMany` holds a snapshot. If a key is overwritten and flushed
 * meanwhile, a compaction keeps both versions, and may put them into two tables. LevelDB 1.20 can then move the newer one
 * down alone, and every later get returns the older one (https://github.com/google/leveldb/issues/320).
 *
 * So a batch that may find the write buffer full waits for the reads that are open. A read that begins later has all rows of
 * that buffer in its snapshot. LevelDB does not tell how full its buffer is, but it starts a new log with each.
 */
export class FlushGuard {
  readonly database: Database
  readonly #directory: string
  readonly #bufferBytes: number
  readonly #reads = new Set<Promise<unknown>>()
  /** The bytes of all finished batches in the write buffers, and of those that are certainly not in the present one. */
  #writtenBytes = 0
  #flushedBytes = 0
  /** The newest log at the last look, and `#writtenBytes` before that look. */
  #seen: { readonly log: number; readonly writtenBytes: number } | null = null
  #isLooking = false
  /** The latest batch, or the wait of a flush. It never rejects, and is null once it has ended. */
  #turn: Promise<unknown> | null = null

  /** The database must have just been opened, so that its write buffer is empty. */
  constructor(disk: Database, directory: string, writeBufferBytes: number) {
    this.#directory = directory
    this.#bufferBytes = writeBufferBytes
    this.database = {
      ...disk,
      getMany: (keys) => this.#track(disk.getMany(keys)),
      slice: (...range) => this.#track(disk.slice(...range)),
      sliceReadable: (...range) => this.#track(disk.sliceReadable(...range)),
      batch: (operations) => this.#inTurn(() => this.#batch(disk, operations))
    }
  }

  /** Starts an operation that flushes the write buffer however full it is. Batches wait only until it has started. */
  async flushing(start: () => Promise<void>): Promise<void> {
    const { done } = await this.#inTurn(async () => {
      await Promise.allSettled(this.#reads)
      return { done: start() }
    })
    await done
  }

  #track<T>(read: Promise<T>): Promise<T> {
    const forget = (): boolean => this.#reads.delete(ended)
    // A set keeps its deleted entries reachable until the next full collection, so it must not hold the rows.
    const ended = read.then(forget, forget)
    this.#reads.add(ended)
    return read
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#turn?.then(work) ?? work()
    const end = () => {
      if (this.#turn === turn) this.#turn = null
    }
    const turn = result.then(end, end)
    this.#turn = turn
    return result
  }

  async #batch(disk: Database, operations: DatabaseOperation[]): Promise<void> {
    const mayBeFull = this.#writtenBytes - this.#flushedBytes + 2 * blockBytes > this.#bufferBytes
    if (mayBeFull) await Promise.allSettled(this.#reads)
    try {
      await disk.batch(operations)
    } finally {
      this.#writtenBytes += sumOf(operations, bytesInBuffer)
    }
    const unseenBytes = this.#writtenBytes - (this.#seen?.writtenBytes ?? -Infinity)
    if (!this.#isLooking && unseenBytes >= this.#bufferBytes / looksPerBuffer) void this.#look()
  }

  /** If LevelDB has started a new log since the last look, the batches before that look are in earlier buffers. */
  async #look(): Promise<void> {
    const writtenBytes = this.#writtenBytes
    this.#isLooking = true
    // Without an answer, the buffer only seems fuller than it is.
    const names = await readdir(this.#directory).catch(() => [])
    this.#isLooking = false
    const logs = names.filter((name) => /^\d+\.log$/.test(name))
    if (logs.length === 0) return
    const log = Math.max(...logs.map((name) => Number.parseInt(name, 10)))
    if (this.#seen !== null && log > this.#seen.log) this.#flushedBytes = this.#seen.writtenBytes
    this.#seen = { log, writtenBytes }
  }
}

/** Estimates from above. An entry that does not fit into the rest of a block wastes that rest. */
function bytesInBuffer(operation: DatabaseOperation): number {
  const bytes = operationBytes(operation) + entryOverheadBytes
  return bytes + Math.min(bytes, blockBytes / 4) ** 2 / ((3 * blockBytes) / 4)
}
