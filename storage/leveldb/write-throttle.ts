import { mebi } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import type { Clock, Timers } from '../../core/ports.ts'
import { createSleeper, type Sleeper } from '../../core/waiting.ts'
import {
  type Database,
  type DatabaseOperation,
  type LevelStats,
  operationBytes,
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
}

/**
 * Slows all writers evenly before LevelDB stops them. LevelDB accepts writes at any rate until level 0 is full, and
 * then blocks them until its compactions have caught up, which can take minutes. The throttle spreads the room that is
 * left in level 0 over the time that the compaction debt will take.
 *
 * It also holds batches back while a flush leaves no memory for them. The budget therefore needs room for only one full
 * write buffer (see docs/internals/storage.md).
 */
export class WriteThrottle implements Throttle {
  /** The keys and values of all batches since the start. */
  writtenBytes = 0
  /** The total time for which batches were held back. */
  delayedMs = 0
  readonly #disk: Pick<Database, 'batch' | 'levels'>
  readonly #memoryBytesMax: number
  readonly #clock: Clock
  #stats: LevelStats | null = null
  #sampledMs = -Infinity
  /** The statistics from the start of the running measurement of the speed. */
  #measuredFrom: LevelStats | null = null
  /** The speed of compaction, in bytes a millisecond. */
  #speed = assumedSpeed
  /** The allowed rate of writes. It is infinite while LevelDB keeps up, and 0 once level 0 is full. */
  #bytesPerMs = Infinity
  /** The time up to which earlier batches have used the allowance. */
  #usedUntilMs = -Infinity
  /** The time up to which background writers have used their share. */
  #backgroundUntilMs = -Infinity
  #slowsUntilMs = -Infinity
  /** When the running batch was handed to the disk, or null if none is running. */
  #writingSinceMs: number | null = null
  /** Whether the previous batch was written beyond the limit of the memory. */
  #lackedMemory = false
  readonly #sleep: Sleeper['sleep']
  /** Ends all delays, so that a stopping node can write its last batches. */
  readonly close: () => void

  constructor({ disk, memoryBytesMax, clock, timers }: ThrottleOptions) {
    this.#disk = disk
    this.#memoryBytesMax = memoryBytesMax
    this.#clock = clock
    const { sleep, close } = createSleeper(timers)
    this.#sleep = sleep
    this.close = close
  }

  get stats(): LevelStats | null {
    this.#sample()
    return this.#stats
  }

  get pendingBytesMax(): number {
    if (this.#disk.levels === null) return Infinity
    const nowMs = this.#sample()
    const isStalled = this.#writingSinceMs !== null && nowMs - this.#writingSinceMs >= stalledMs
    return isStalled ? 0 : this.#bytesPerMs * waitMsMax
  }

  get isSlowing(): boolean {
    return this.pendingBytesMax === 0 || this.#clock.monotonic() < this.#slowsUntilMs
  }

  admitBackground(bytes: number): boolean {
    if (!this.isSlowing) return true
    const nowMs = this.#clock.monotonic()
    if (nowMs < this.#backgroundUntilMs) return false
    // After a refusal, the sender of a hint waits for its other hints and then for its next poll. The allowance of both waits
    // stays available to it.
    const fromMs = Math.max(this.#backgroundUntilMs, nowMs - 2 * waitMsMax)
    const takesMs = (waitMsMax * bytes) / (this.pendingBytesMax * backgroundShare)
    this.#backgroundUntilMs = Math.min(fromMs + takesMs, nowMs + waitMsMax)
    return true
  }

  async yieldToClients(bytes: number): Promise<void> {
    for (let ms = 0; ms < waitMsMax && !this.admitBackground(bytes); ms += sampleEveryMs) {
      await this.#sleep(sampleEveryMs)
    }
  }

  /** Writes a batch once the rate allows it. Calls must not overlap. */
  batch(operations: DatabaseOperation[], options: { readonly sync: boolean }): Promise<void> {
    if (this.#disk.levels === null) return this.#disk.batch(operations, options)
    const bytes = sumOf(operations, operationBytes)
    this.writtenBytes += bytes
    const delayMs = this.#takeAllowance(bytes)
    if (delayMs < 1) return this.#write(operations, options)
    this.delayedMs += delayMs
    this.#slowsUntilMs = this.#usedUntilMs + burstMs
    return this.#sleep(delayMs).then(() => this.#write(operations, options))
  }

  /** Charges a batch to the allowance, and returns how long it must wait. */
  #takeAllowance(bytes: number): number {
    const nowMs = this.#sample()
    // At a rate of 0 the store refuses new writes. Those that it has accepted, and the node's own records, still fit into the
    // write buffer.
    if (this.#bytesPerMs === 0) return 0
    const fromMs = Math.max(this.#usedUntilMs, nowMs - burstMs)
    this.#usedUntilMs = Math.min(fromMs + bytes / this.#bytesPerMs, nowMs + waitMsMax)
    return this.#bytesPerMs === Infinity ? 0 : this.#usedUntilMs - nowMs
  }

  get #lacksMemory(): boolean {
    return (this.stats?.memoryBytes ?? 0) > this.#memoryBytesMax
  }

  async #awaitFlush(): Promise<void> {
    for (let ms = 0; ms < flushWaitMsMax && this.#lacksMemory; ms += sampleEveryMs) {
      this.delayedMs += sampleEveryMs
      this.#slowsUntilMs = Math.max(this.#slowsUntilMs, this.#clock.monotonic() + burstMs)
      await this.#sleep(sampleEveryMs)
    }
  }

  async #write(
    operations: DatabaseOperation[],
    options: { readonly sync: boolean }
  ): Promise<void> {
    // The first batch beyond the limit must not wait, because only a write makes LevelDB flush an overfilled buffer.
    if (this.#lackedMemory && this.#lacksMemory) await this.#awaitFlush()
    this.#lackedMemory = this.#lacksMemory
    this.#writingSinceMs = this.#clock.monotonic()
    try {
      await this.#disk.batch(operations, options)
    } finally {
      this.#writingSinceMs = null
    }
  }

  /** Updates the rate if the statistics are old, and returns the time. It needs no timer, so an idle node stays idle. */
  #sample(): number {
    const nowMs = this.#clock.monotonic()
    if (nowMs - this.#sampledMs < sampleEveryMs) return nowMs
    this.#sampledMs = nowMs
    const stats = this.#disk.levels?.stats() ?? null
    this.#stats = stats
    if (stats === null) return nowMs
    this.#measureSpeed(stats)
    const debtMs = compactionDebt(stats) / this.#speed
    const roomTables = Math.max(0, levelZeroTablesMax - stats.levelZeroTables)
    this.#bytesPerMs =
      debtMs < harmlessMs
        ? Infinity
        : (roomTables * stats.writeBufferBytes) / (debtMs * safetyFactor)
    return nowMs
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
