import { messageOf } from '../../core/errors.ts'
import { sumOf } from '../../core/lists.ts'
import { maxBy } from '../../core/order.ts'
import type { Clock, Log, Timers } from '../../core/ports.ts'
import { createSleeper, type Sleeper } from '../../core/waiting.ts'
import { lacksSpace, type ReclaimBudget, sleepPerWork } from '../leveldb/reclaim-pace.ts'
import { deadBytesOf, type ValueFile } from './file-table.ts'
import { liveRecords } from './live-records.ts'
import type { Move, ValueFiles } from './value-files.ts'

export interface MoverOptions {
  readonly values: ValueFiles
  readonly disk: {
    /** Not null while the disk refuses values. */
    readonly full: object | null
    /** Measures the free space that the mover may use. */
    spareBytes(): Promise<number>
  }
  readonly budget: ReclaimBudget
  readonly clock: Clock
  readonly timers: Timers
  readonly log: Log
}

/** A call of `compact`. */
interface Request extends PromiseWithResolvers<void> {
  /** The files that it has yet to rewrite. */
  readonly left: Set<ValueFile>
  readonly onFile: () => void
}

const pollMs = 1000
/** A file that could not be emptied is left alone for this long. */
const retryMs = 600_000
/** From this share of all bytes on, the dead ones are *urgent*. Under random overwrites, one byte is then moved for two new ones. */
const urgentShare = 0.4
/** Otherwise, a file is rewritten from this dead share on. While values keep dying, waiting makes its rewrite cheaper. */
const deadShareMin = { whileDying: 0.9, settled: 1 / 5, whileFull: 1 / 512 }
/** Values keep dying while they add up to this share of a file in a second. The open file is not sealed for fewer dead bytes. */
const noticeableShare = 1 / 32
/** One batch moves the records of whole steps, until it has this many. */
const movesPerBatch = 512

/** Gives the space of dead values back. It copies the live records of the file with the largest dead share, and deletes the file. */
export class Mover {
  readonly #options: MoverOptions
  readonly #values: ValueFiles
  readonly #sleeper: Sleeper
  readonly #retryAtMs = new WeakMap<ValueFile, number>()
  #running: Promise<void> | null = null
  #request: Request | null = null
  #isStopped = false
  #sample = { atMs: -Infinity, killedBytes: 0, isDying: false }
  /** `addedBytes` up to which the mover has kept pace with the clients. */
  #pacedBytes = 0

  constructor(options: MoverOptions) {
    this.#options = options
    this.#values = options.values
    this.#sleeper = createSleeper(options.timers)
  }

  /** A database without files needs no timer, so the first value starts the work. */
  start(): void {
    const begin = () => {
      this.#running ??= this.#run()
    }
    this.#values.onChange = begin
    if (this.#values.table.hasBegun) begin()
  }

  /** Waits for the current step. */
  async stop(): Promise<void> {
    this.#isStopped = true
    this.#sleeper.close()
    await this.#running
    this.#request?.resolve()
  }

  /** Rewrites all files that have dead bytes now, whatever the load. Rejects if one of them cannot be emptied. */
  async compact(onProgress: (share: number) => void): Promise<void> {
    const { table, appender } = this.#values
    const left = new Set(table.all().filter((file) => !file.isCounted || deadBytesOf(file) > 0))
    const { size } = left
    if (size === 0 || this.#isStopped) return
    if (appender.open !== null && left.has(appender.open)) appender.seal()
    const onFile = () => onProgress(1 - left.size / size)
    this.#request = { ...Promise.withResolvers(), left, onFile }
    this.#running ??= this.#run()
    this.#sleeper.wake()
    await this.#request.promise.finally(() => {
      this.#request = null
    })
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      const file = this.#choose()
      if (file === null) await this.#sleeper.sleep(pollMs)
      else await this.#attempt(file)
    }
  }

  /** Returns the next file to count or to empty, or null if none is due. */
  #choose(): ValueFile | null {
    const { table, appender, files } = this.#values
    const nowMs = this.#options.clock.monotonic()
    const shareMin = this.#deadShareMin(nowMs)
    const isDue = (file: ValueFile) =>
      (!file.isCounted || deadBytesOf(file) >= file.size * shareMin) &&
      (this.#retryAtMs.get(file) ?? nowMs) <= nowMs
    const { open } = appender
    if (open !== null && isDue(open) && !this.#sample.isDying) {
      const isLarge = deadBytesOf(open) >= files.fileBytes * noticeableShare
      if (isLarge || this.#isDiskFull) appender.seal()
    }
    const due = this.#request === null ? table.all().filter(isDue) : [...this.#request.left]
    // No row shows a record whose batch is still to come.
    const ready = due.filter((one) => one !== appender.open && one.pendingBytes === 0)
    return ready.length === 0 ? null : maxBy(ready, deadShareOf)
  }

  #deadShareMin(nowMs: number): number {
    const { totals, files } = this.#values
    const elapsedMs = nowMs - this.#sample.atMs
    if (elapsedMs >= pollMs) {
      const perSecond = ((totals.killedBytes - this.#sample.killedBytes) * 1000) / elapsedMs
      const isDying = perSecond >= files.fileBytes * noticeableShare
      this.#sample = { atMs: nowMs, killedBytes: totals.killedBytes, isDying }
    }
    if (this.#isDiskFull) return deadShareMin.whileFull
    return this.#sample.isDying && !this.#isUrgent ? deadShareMin.whileDying : deadShareMin.settled
  }

  get #isUrgent(): boolean {
    const { liveBytes, deadBytes } = this.#values
    return deadBytes > (liveBytes + deadBytes) * urgentShare
  }

  get #isDiskFull(): boolean {
    return this.#options.disk.full !== null
  }

  async #attempt(file: ValueFile): Promise<void> {
    const { clock, log } = this.#options
    try {
      if (file.isCounted) await this.#empty(file)
      else await this.#count(file)
      const request = this.#request
      if (this.#values.table.get(file.number) && deadBytesOf(file) > 0) return
      if (request?.left.delete(file)) request.onFile()
      if (request?.left.size === 0) request.resolve()
    } catch (thrown) {
      const reason = messageOf(thrown)
      log.warn({ file: file.number, reason }, 'cannot free the dead values of a file')
      this.#retryAtMs.set(file, clock.monotonic() + (reason === lacksSpace ? 5 * pollMs : retryMs))
      this.#request?.reject(thrown)
      await this.#sleeper.sleep(pollMs)
    }
  }

  async #count(file: ValueFile): Promise<void> {
    const counts = { syncedBytes: 0, liveBytes: 0 }
    for await (const records of this.#paced(liveRecords(this.#values, file))) {
      for (const { place } of records) {
        if (!this.#values.table.covers(place)) continue
        counts.liveBytes += place.length
        counts.syncedBytes = Math.max(counts.syncedBytes, place.offset + place.length)
      }
    }
    if (this.#isStopped) return
    this.#values.table.setCounts(file, counts)
    if (!this.#isDiskFull) await this.#values.recordCounts()
  }

  async #empty(file: ValueFile): Promise<void> {
    const values = this.#values
    if (file.liveBytes > 0 && file.liveBytes > (await this.#options.disk.spareBytes()))
      throw new Error(lacksSpace)
    const moves: Move[] = []
    let damaged = 0
    try {
      for await (const records of this.#paced(liveRecords(values, file))) {
        for (const { key, place, bytes } of records) {
          if (bytes === null) damaged++
          else moves.push({ key, from: place, to: values.appender.append([bytes]) })
        }
        this.#pacedBytes += sumOf(records, ({ place }) => place.length) / 2
        await values.appender.written()
        if (moves.length >= movesPerBatch) await values.move(moves.splice(0))
      }
    } finally {
      if (moves.length > 0) await values.move(moves)
    }
    if (damaged > 0) throw new Error(`${damaged} of its values are damaged, and wait for repair`)
    if (!this.#isStopped) await values.remove(file)
  }

  /** Passes the steps on, with a sleep after each. Ends early if the mover stops. */
  async *#paced<T>(steps: AsyncIterable<T>): AsyncGenerator<T> {
    const { clock } = this.#options
    let startedMs = clock.monotonic()
    for await (const step of steps) {
      if (this.#isStopped) return
      yield step
      await this.#rest(clock.monotonic() - startedMs)
      startedMs = clock.monotonic()
    }
  }

  /** Rule 9: while the dead bytes are urgent, the mover may copy two bytes for each new one without a sleep. */
  async #rest(stepMs: number): Promise<void> {
    const { clock, budget } = this.#options
    const { totals, files } = this.#values
    const sinceMs = clock.monotonic()
    while (!this.#isStopped && this.#request === null && !this.#isDiskFull) {
      const isUrgent = this.#isUrgent
      this.#pacedBytes = Math.max(this.#pacedBytes, totals.addedBytes - files.fileBytes)
      this.#pacedBytes = Math.min(this.#pacedBytes, totals.addedBytes)
      if (isUrgent && this.#pacedBytes < totals.addedBytes) return
      const leftMs =
        Math.max(stepMs, 1) * sleepPerWork(budget, isUrgent) + sinceMs - clock.monotonic()
      if (leftMs <= 0) return
      await this.#sleeper.sleep(Math.min(Math.ceil(leftMs), pollMs))
    }
  }
}

/** An empty file counts as dead. */
function deadShareOf(file: ValueFile): number {
  return file.size === 0 ? 1 : deadBytesOf(file) / file.size
}
