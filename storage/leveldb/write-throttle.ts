import { mebi } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import type { Clock, Timers } from '../../core/ports.ts'
import { RateMeter } from '../../core/rate-meter.ts'
import { createSleeper, type Sleeper } from '../../core/waiting.ts'
import {
  bytesInTables,
  type Database,
  type DatabaseOperation,
  type LevelStats,
  type Throttle
} from '../rows/database.ts'
import { levelZeroTablesMax } from './level-options.ts'

const sampleEveryMs = 100
/** The longest wait that the throttle imposes on a write. A write that would wait longer is refused. */
const waitMsMax = 1000
/** Writers may use the allowance of this much idle time at once. */
const burstMs = 250
/** The part of the rate that background writers get while batches are held back. */
const backgroundShare = 0.2
/**
 * Background writers may use their share of this much idle time at once. After a refusal, the sender of a hint waits twice:
 * for its other hints, and then for its next poll.
 */
const backgroundBurstMs = 2 * waitMsMax
/** A stall that LevelDB ends within this time needs no throttle. */
const harmlessMs = 500
/** A batch that takes this long has met a stalled disk. Further writes would only time out behind it. */
const stalledMs = 2000
/** The longest wait of a batch for a flush. A write may wait for the previous batch too. */
const flushWaitMsMax = waitMsMax / 2
/** The throttle leaves this margin, because the debt and the speed are estimates. */
const safetyFactor = 1.5
/** LevelDB reports whole seconds, so a shorter measurement would be too coarse. */
const measuredSecondsMin = 5
/** The speed of compaction until it has been measured, in bytes a millisecond. */
const assumedSpeed = (100 * mebi) / 1000

export interface ThrottleOptions {
  /** A disk without `levels` is never throttled. */
  readonly disk: Pick<Database, 'batch' | 'levels'>
  /** The memory that the write buffers and the block cache may occupy together. */
  readonly memoryBytesMax: number
  readonly clock: Clock
  readonly timers: Timers
  /** Returns null if the disk has room for a batch, and otherwise a promise that resolves when it has. */
  readonly room: () => Promise<void> | null
}

/** Returns the database that the store uses: it reads from the disk, and writes through the throttle. */
export function throttled(disk: Database, throttle: WriteThrottle): Database {
  return { ...disk, throttle, batch: (operations) => throttle.batch(operations) }
}

/**
 * Slows all writers evenly before LevelDB stops them. LevelDB accepts writes at any rate until level 0 is full, and
 * then blocks them until its compactions have caught up, which can take minutes. The throttle spreads the room that is
 * left in level 0 over the time that the compaction debt will take.
 */
export class WriteThrottle implements Throttle {
  /** The keys and values of all batches since the start, without the values in files. */
  writtenBytes = 0
  /** The total time for which batches were held back. */
  delayedMs = 0
  readonly #disk: Pick<Database, 'batch' | 'levels'>
  readonly #clock: Clock
  readonly #room: ThrottleOptions['room']
  readonly #rate: RateSampler
  readonly #flush: FlushGate
  /** The rate keeps changing, so these two meter the milliseconds that the batches and the background writers take at it. */
  readonly #allowance = new RateMeter(1000, burstMs)
  readonly #backgroundAllowance = new RateMeter(1000, backgroundBurstMs)
  /** The throttle counts as slowing up to this time, because it has held a batch back. */
  #slowsUntilMs = -Infinity
  /** When the running batch was handed to the disk, or null if none is running. */
  #writingSinceMs: number | null = null
  readonly #sleep: Sleeper['sleep']
  /** Ends all delays, so that a stopping node can write its last batches. */
  readonly close: () => void

  constructor({ disk, memoryBytesMax, clock, timers, room }: ThrottleOptions) {
    this.#room = room
    this.#disk = disk
    this.#clock = clock
    this.#rate = new RateSampler(disk)
    this.#flush = new FlushGate({
      lacksMemory: () => {
        const { stats } = this
        return stats !== null && stats.memoryBytes > memoryBytesMax
      },
      sleep: (ms) => this.#sleepForFlush(ms)
    })
    const { sleep, close } = createSleeper(timers)
    this.#sleep = sleep
    this.close = close
  }

  get stats(): LevelStats | null {
    return this.#rate.sample(this.#clock.monotonic()).stats
  }

  get pendingBytesMax(): number {
    if (this.#disk.levels === null) return Infinity
    const nowMs = this.#clock.monotonic()
    const { bytesPerMs } = this.#rate.sample(nowMs)
    const isStalled = this.#writingSinceMs !== null && nowMs - this.#writingSinceMs >= stalledMs
    return isStalled ? 0 : bytesPerMs * waitMsMax
  }

  get isSlowing(): boolean {
    return this.pendingBytesMax === 0 || this.#clock.monotonic() < this.#slowsUntilMs
  }

  admitBackground(bytes: number): boolean {
    if (!this.isSlowing) return true
    const nowMs = this.#clock.monotonic()
    if (this.#backgroundAllowance.balanceAt(nowMs) < 0) return false
    const bytesPerWait = this.pendingBytesMax * backgroundShare
    // While writes are refused, the share is empty, and any size takes the longest wait.
    const takesMs = bytesPerWait === 0 ? Infinity : (waitMsMax * bytes) / bytesPerWait
    this.#backgroundAllowance.take(takesMs, nowMs, waitMsMax)
    return true
  }

  async yieldToClients(bytes: number): Promise<void> {
    for (let ms = 0; ms < waitMsMax && !this.admitBackground(bytes); ms += sampleEveryMs) {
      await this.#sleep(sampleEveryMs)
    }
  }

  /** Writes a batch once the disk has room for it, and the rate allows it. Calls must not overlap. */
  batch(operations: DatabaseOperation[]): Promise<void> {
    const room = this.#room()
    if (room === null) return this.#pace(operations)
    return room.then(() => this.#pace(operations))
  }

  #pace(operations: DatabaseOperation[]): Promise<void> {
    if (this.#disk.levels === null) return this.#disk.batch(operations)
    const bytes = sumOf(operations, bytesInTables)
    this.writtenBytes += bytes
    const delayMs = this.#takeAllowance(bytes)
    if (delayMs < 1) return this.#write(operations)
    this.delayedMs += delayMs
    this.#slowsUntilMs = this.#clock.monotonic() + delayMs + burstMs
    return this.#sleep(delayMs).then(() => this.#write(operations))
  }

  /** Charges a batch to the allowance, and returns how long it must wait. */
  #takeAllowance(bytes: number): number {
    const nowMs = this.#clock.monotonic()
    const { bytesPerMs } = this.#rate.sample(nowMs)
    // At a rate of 0 the store refuses new writes. Those that it has accepted, and the node's own records, still fit into the
    // write buffer.
    if (bytesPerMs === 0) return 0
    const delayMs = this.#allowance.take(bytes / bytesPerMs, nowMs, waitMsMax)
    return bytesPerMs === Infinity ? 0 : delayMs
  }

  /** Holds a batch back for a flush. Background writers give way during that time. */
  #sleepForFlush(ms: number): Promise<unknown> {
    this.delayedMs += ms
    this.#slowsUntilMs = Math.max(this.#slowsUntilMs, this.#clock.monotonic() + burstMs)
    return this.#sleep(ms)
  }

  async #write(operations: DatabaseOperation[]): Promise<void> {
    if (this.#flush.isClosed) await this.#flush.wait()
    this.#flush.noteBatch()
    this.#writingSinceMs = this.#clock.monotonic()
    try {
      await this.#disk.batch(operations)
    } finally {
      this.#writingSinceMs = null
    }
  }
}

/** The state of LevelDB at one time, and the rate of writes that it allows. */
interface RateSample {
  /** Null if the database has no tables. */
  readonly stats: LevelStats | null
  /** The rate is infinite while LevelDB keeps up, and 0 once level 0 is full. */
  readonly bytesPerMs: number
}

/** Derives the allowed rate of writes from the statistics of LevelDB. It needs no timer, so an idle node stays idle. */
class RateSampler {
  readonly #disk: Pick<Database, 'levels'>
  #latest: RateSample = { stats: null, bytesPerMs: Infinity }
  #sampledMs = -Infinity
  /** The statistics from the start of the running measurement of the speed. */
  #measuredFrom: LevelStats | null = null
  /** The speed of compaction, in bytes a millisecond. */
  #speed = assumedSpeed

  constructor(disk: Pick<Database, 'levels'>) {
    this.#disk = disk
  }

  /** Takes a new sample if the latest one is older than `sampleEveryMs`, and returns the latest one. */
  sample(nowMs: number): RateSample {
    if (nowMs - this.#sampledMs < sampleEveryMs) return this.#latest
    this.#sampledMs = nowMs
    const stats = this.#disk.levels?.stats() ?? null
    if (stats !== null) this.#measureSpeed(stats)
    const bytesPerMs = stats === null ? this.#latest.bytesPerMs : this.#rateFor(stats)
    this.#latest = { stats, bytesPerMs }
    return this.#latest
  }

  #rateFor(stats: LevelStats): number {
    const debtMs = compactionDebt(stats) / this.#speed
    if (debtMs < harmlessMs) return Infinity
    const roomTables = Math.max(0, levelZeroTablesMax - stats.levelZeroTables)
    return (roomTables * stats.writeBufferBytes) / (debtMs * safetyFactor)
  }

  #measureSpeed(stats: LevelStats): void {
    this.#measuredFrom ??= stats
    const from = this.#measuredFrom
    const seconds = stats.compactionSeconds - from.compactionSeconds
    if (seconds < measuredSecondsMin) return
    this.#measuredFrom = stats
    // A compaction that drops dead rows reads more than it writes.
    const bytes = Math.max(stats.readBytes - from.readBytes, stats.writtenBytes - from.writtenBytes)
    this.#speed = Math.max(bytes, mebi) / (seconds * 1000)
  }
}

interface FlushGateOptions {
  /** Whether LevelDB occupies more memory than it may. */
  readonly lacksMemory: () => boolean
  readonly sleep: (ms: number) => Promise<unknown>
}

/**
 * Holds batches back while a flush leaves no memory for them. The memory budget therefore needs room for only one full
 * write buffer (see docs/internals/storage.md).
 */
class FlushGate {
  readonly #options: FlushGateOptions
  /** Whether the previous batch was written beyond the limit of the memory. */
  #lackedMemory = false

  constructor(options: FlushGateOptions) {
    this.#options = options
  }

  /** The first batch beyond the limit must not wait, because only a write makes LevelDB flush an overfilled buffer. */
  get isClosed(): boolean {
    return this.#lackedMemory && this.#options.lacksMemory()
  }

  /** Waits until the flush has freed memory, for at most `flushWaitMsMax`. */
  async wait(): Promise<void> {
    const { lacksMemory, sleep } = this.#options
    for (let ms = 0; ms < flushWaitMsMax && lacksMemory(); ms += sampleEveryMs) {
      await sleep(sampleEveryMs)
    }
  }

  /** Records that a batch is handed to the disk. */
  noteBatch(): void {
    this.#lackedMemory = this.#options.lacksMemory()
  }
}

/** LevelDB compacts level 0 from this many tables on. */
const levelZeroTrigger = 4
const levelOneBytesMax = 10 * mebi
const levelGrowth = 10

/**
 * Estimates the bytes that LevelDB must rewrite until level 0 is empty. It first compacts the deeper levels that are
 * further above their limits. Level 1 may hold 10 MiB, and each further level ten times more. Moving an excess down
 * also rewrites the same fraction of the next level.
 */
export function compactionDebt({ levelBytes, levelZeroTables }: LevelStats): number {
  const [levelZero = 0, levelOne = 0] = levelBytes
  let debt =
    levelZeroTables < levelZeroTrigger ? 0 : levelZero + Math.min(levelOne, levelOneBytesMax)
  let excess = 0
  for (let level = 1; level < levelBytes.length - 1; level++) {
    const bytes = (levelBytes[level] ?? 0) + excess
    const bytesMax = levelOneBytesMax * levelGrowth ** (level - 1)
    const nextLevelBytes = levelBytes[level + 1] ?? 0
    excess = Math.max(0, bytes - bytesMax)
    if (excess > 0) debt += excess * (1 + nextLevelBytes / bytes)
  }
  return Math.round(debt)
}
