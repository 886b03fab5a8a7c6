import { mebi } from '../../core/limits.ts'
import { batches } from '../../core/lists.ts'
import type { Database } from './database.ts'
import { isValueRowKey } from './keys.ts'
import { keysPerCallMax, type ReadRound, type ReadRounds } from './read-rounds.ts'

/** The bytes of a row, null if it is missing, or the database's error. */
export type RowReadResult = Buffer | null | Error

interface PointRead {
  readonly key: Buffer
  /** The expected size of the row, or 0 if it is unknown. */
  readonly bytes: number
  /** The tick does not wait for this read. */
  readonly isBackground: boolean
  readonly done: (result: RowReadResult) => void
}

interface QueuedRead {
  readonly read: PointRead
  /** Null for a large value. */
  readonly round: ReadRound | null
}

/** A call takes no further row once it expects this many bytes. */
const bytesPerCallMax = mebi
/** The rows that a job loads together should have at most this many bytes. */
const bytesAtOnceMax = 8 * mebi
const rowsAtOnceMin = 8
/** Each row that is read shrinks the expected size of a row by this factor, so it halves after about 700 small rows. */
const rowBytesDecay = 0.999

/**
 * Returns how many reads may run at once, given the value of `UV_THREADPOOL_SIZE`. A quarter of the pool stays free, so
 * that a commit never queues behind reads of a slow disk.
 */
export function readsInFlightMaxOf(threadPoolSize: string | undefined): number {
  const threads = threadPoolSize === undefined ? 4 : Number.parseInt(threadPoolSize, 10) || 1
  return Math.max(1, Math.floor(Math.min(threads, 1024) * 0.75))
}

/**
 * Schedules all reads of the store on the thread pool. The point reads of one event-loop tick share calls. Scans get at
 * most half of the threads, so that they cannot hold up the point reads.
 */
export class DiskReads {
  readonly #database: Database
  readonly #rounds: ReadRounds
  readonly #inFlightMax: number
  readonly #rows: QueuedRead[] = []
  /** Large values take longer, so they share neither a round nor a call with rows. A get whose row is late has a peer send the value too. */
  readonly #values: QueuedRead[] = []
  /** The two queues take turns. */
  #lastQueue = this.#values
  /** Each function starts a scan that waits for a thread. */
  readonly #scans: (() => void)[] = []
  #inFlight = 0
  #scansInFlight = 0
  /** The size of the largest recent row. A row has the small values of all its siblings, and its size is unknown until it is read. */
  #rowBytes = 0

  constructor(database: Database, rounds: ReadRounds, inFlightMax: number) {
    this.#database = database
    this.#rounds = rounds
    this.#inFlightMax = inFlightMax
  }

  /** How many rows a job should load together, judging by the recent ones. It may be infinite. */
  get rowsAtOnce(): number {
    return Math.max(rowsAtOnceMin, Math.floor(bytesAtOnceMax / this.#rowBytes))
  }

  /** Reads one row. Calls `done` once, and never synchronously. */
  get(read: PointRead): void {
    if (!isValueRowKey(read.key))
      this.#rows.push({ read, round: this.#rounds.join(read.isBackground, this.#startPoints) })
    else if (this.#values.push({ read, round: null }) === 1)
      this.#rounds.atEndOfTick(this.#startPoints)
  }

  /** Reads many rows for background work. The calls count as scans, so the point reads of clients do not queue behind them. */
  async getAll(keys: readonly Buffer[]): Promise<RowReadResult[]> {
    const read = (some: Buffer[]) => this.scan(() => readTogether(this.#database, some))
    const results = (await Promise.all(Array.from(batches(keys, keysPerCallMax), read))).flat()
    for (const result of results) if (result instanceof Buffer) this.#noteRow(result)
    return results
  }

  /** Runs `read`, which may use one thread at a time, as soon as a thread is free. */
  async scan<T>(read: () => Promise<T>): Promise<T> {
    if (this.#mayScan) this.#countScan(1)
    else await new Promise<void>((start) => this.#scans.push(start))
    try {
      return await read()
    } finally {
      this.#countScan(-1)
      this.#startPoints()
      this.#startScans()
    }
  }

  get #mayScan(): boolean {
    return this.#inFlight < this.#inFlightMax && this.#scansInFlight < this.#inFlightMax / 2
  }

  #countScan(change: 1 | -1): void {
    this.#inFlight += change
    this.#scansInFlight += change
  }

  #startScans(): void {
    while (this.#scans.length > 0 && this.#mayScan) {
      this.#countScan(1)
      this.#scans.shift()?.()
    }
  }

  /** Spreads the waiting reads over the threads if they are many or slow, because a disk answers parallel reads faster. */
  readonly #startPoints = () => {
    const share = Math.ceil((this.#rows.length + this.#values.length) / this.#inFlightMax)
    const keysMax = Math.min(keysPerCallMax, Math.max(this.#rounds.keysPerCall, share))
    while (this.#rows.length + this.#values.length > 0 && this.#inFlight < this.#inFlightMax) {
      const queue = this.#lastQueue === this.#rows ? this.#values : this.#rows
      this.#lastQueue = queue
      let count = 0
      for (let bytes = 0; count < keysMax && bytes < bytesPerCallMax; count++) {
        bytes += queue[count]?.read.bytes || this.#rowBytes
      }
      if (queue.length > 0) void this.#call(queue.splice(0, count))
    }
  }

  async #call(reads: readonly QueuedRead[]): Promise<void> {
    const keys = reads.map(({ read }) => read.key)
    this.#inFlight++
    const results = await readTogether(this.#database, keys)
    this.#inFlight--
    // A finished point read offers its thread to a scan first, and a finished scan to the point reads.
    this.#startScans()
    this.#startPoints()
    for (const [i, { read, round }] of reads.entries()) {
      if (round !== null) this.#rounds.noteAnswer(round)
      const result = results[i] ?? null
      if (read.bytes === 0 && result instanceof Buffer) this.#noteRow(result)
      read.done(result)
    }
  }

  #noteRow({ length }: Buffer): void {
    this.#rowBytes = Math.max(length, this.#rowBytes * rowBytesDecay)
  }
}

/** Reads rows in one call, and one by one if that fails. */
async function readTogether(database: Database, keys: Buffer[]): Promise<RowReadResult[]> {
  try {
    return (await database.getMany(keys)).map((bytes) => bytes ?? null)
  } catch (thrown) {
    return keys.length === 1 ? [asError(thrown)] : readEach(database, keys)
  }
}

/** Reads rows one by one, so that an unreadable row does not fail the others. */
export async function readEach(
  database: Database,
  keys: readonly Buffer[]
): Promise<RowReadResult[]> {
  const results: RowReadResult[] = []
  for (const key of keys) {
    try {
      const [bytes] = await database.getMany([key])
      results.push(bytes ?? null)
    } catch (thrown) {
      results.push(asError(thrown))
    }
  }
  return results
}

function asError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown))
}
