import { assert } from '../../core/assert.ts'
import { messageOf } from '../../core/errors.ts'
import { kibi, mebi } from '../../core/limits.ts'
import { sum } from '../../core/lists.ts'
import type { Clock, Log, Timers } from '../../core/ports.ts'
import { createSleeper, type Sleeper } from '../../core/waiting.ts'
import type { Levels, Throttle } from '../rows/database.ts'
import { type RowRange, spaceRange } from '../rows/keys.ts'
import type { Store } from '../rows/store.ts'
import type { Mover } from '../values/mover.ts'
import { lacksSpace, type ReclaimBudget, sleepPerWork } from './reclaim-pace.ts'
import { areas, hintArea, type SpaceCounters } from './space-counters.ts'

export interface ReclaimOptions {
  /** Null if the database has no tables. The reclaim then never runs. */
  readonly levels: Levels | null
  readonly store: Pick<Store, 'written' | 'changeSystemRows' | 'scanReadableSystemRows'>
  readonly counters: SpaceCounters
  readonly throttle: Pick<Throttle, 'isSlowing'>
  readonly disk: {
    /** Describes the lack of space while the disk refuses values; otherwise null. */
    readonly full: object | null
    /** Measures the free space that a compaction may use. */
    spareBytes(): Promise<number>
  }
  readonly budget: ReclaimBudget
  /** A requested compaction begins with the value files. */
  readonly mover?: Pick<Mover, 'compact'>
  readonly clock: Clock
  readonly timers: Timers
  readonly log: Log
}

/** The compaction that an operator has requested last. */
export interface RequestedCompaction {
  readonly state: 'none' | 'running' | 'done' | 'failed'
  /** The fraction of the work that is done. */
  readonly progress: number
  /** Why it failed; otherwise null. */
  readonly reason: string | null
}

/**
 * Why the rows are compacted. An *area* is one of the key ranges for which `SpaceCounters` counts dead bytes.
 * - `requested`: an operator has asked for it. All areas are compacted.
 * - `sweep`: the disk is full. All areas are compacted.
 * - `dead`: many rows have died. Only the areas that have their share of the dead bytes are compacted.
 */
type ReclaimRound = 'requested' | 'sweep' | 'dead'

/** A round in progress. */
interface RunningRound {
  readonly round: ReclaimRound
  /** The dead bytes were at `urgentShare` when the round began. */
  readonly isUrgent: boolean
}

const pollMs = 2000
/** A round starts when this share of the database is dead. It then rewrites three bytes for each dead one. */
const deadShareMin = 1 / 3
/**
 * A round also starts when the data has shrunk by this share, and has settled. Overwrites must not count here: a slow, steady
 * load looks like one that has ended, and would have twenty bytes rewritten for each of its own.
 */
const freedShareMin = 1 / 20
/** No round starts below this many dead bytes, depending on whether their count has settled. */
const deadBytesMin = { growing: 32 * mebi, settled: mebi }
/** A count has settled if it grows by less than this between two polls. */
const settledBytes = 16 * kibi
/** While the disk is full, a round starts at this many dead bytes. */
const whileFullBytes = 64 * 1024
/** From this share on, the disk would fill up if compaction waited for the clients' load to end. */
const urgentShare = 1 / 2
/** A step flushes the write buffer, so it waits while level 0 has this many tables. */
const levelZeroTablesBehind = 8
const stepBytesMin = 16 * mebi
/** A step is planned to be as large as this many write buffers. */
const writeBuffersPerStep = 2
/** A range is bisected only if it exceeds the planned size of a step by this factor. */
const stepTolerance = 2
/** A bisection ends at a part that has at least this share of the tolerated size. */
const bisectedShareMin = 1 / 4
/** A range is cut within this many first bytes of its keys. */
const bisectedBytes = 128

/**
 * Gives the space of dead rows back. LevelDB compacts only as more data is written, so a delete alone frees nothing.
 * A round passes over the key ranges in short steps, because LevelDB has one compaction thread, and its own
 * compactions wait during a step.
 */
export class SpaceReclaim {
  readonly #options: ReclaimOptions
  readonly #sleeper: Sleeper
  #requested: RequestedCompaction = { state: 'none', progress: 0, reason: null }
  #running: Promise<void> | null = null
  #isStopped = false
  /** Whether all areas have been compacted since the start. A full disk causes one such sweep, because a crash loses the latest counts. */
  #hasSwept = false
  #polled = { deadBytes: 0, freedBytes: 0 }
  /** How long the previous step of the round took. */
  #stepMs = 0
  #mayHaveObsoleteTables = false

  constructor(options: ReclaimOptions) {
    this.#options = options
    this.#sleeper = createSleeper(options.timers)
  }

  get requested(): RequestedCompaction {
    return this.#requested
  }

  /** Compacts all rows now, whatever the load. Does nothing while an earlier request is running. */
  request(): void {
    if (this.#requested.state === 'running') return
    this.#requested = { state: 'running', progress: 0, reason: null }
    this.#sleeper.wake()
  }

  start(): void {
    if (this.#options.levels !== null) this.#running = this.#run()
  }

  /** Waits for the current step, and saves the counters. */
  async stop(): Promise<void> {
    this.#isStopped = true
    this.#sleeper.close()
    await this.#running
  }

  async #run(): Promise<void> {
    await this.#attempt(this.#restore())
    while (!this.#isStopped) {
      const round = this.#pollForRound()
      if (round !== null) await this.#attempt(this.#round(round))
      else if (this.#options.counters.indexDeletions.poll())
        await this.#attempt(this.#compactIndex())
      else if (this.#mayHaveObsoleteTables) await this.#attempt(this.#deleteObsoleteTables())
      await this.#attempt(this.#save())
      if (this.#requested.state !== 'running') await this.#sleeper.sleep(pollMs)
    }
    await this.#attempt(this.#save())
  }

  /** Logs the failure of some work, and ends a requested compaction with it. */
  async #attempt(work: Promise<void>): Promise<void> {
    try {
      await work
    } catch (thrown) {
      const reason = messageOf(thrown)
      this.#options.log.warn({ reason }, 'cannot compact dead rows')
      if (this.#requested.state !== 'running') return
      this.#requested = { state: 'failed', progress: this.#requested.progress, reason }
    }
  }

  async #restore(): Promise<void> {
    const { store, counters } = this.#options
    const { rows } = await store.scanReadableSystemRows(spaceRange, 1)
    for (const { content } of rows) if (content !== null) counters.restore(content)
  }

  async #save(): Promise<void> {
    const { store, counters } = this.#options
    if (!counters.isChanged) return
    const content = counters.encode()
    // The write is not awaited, because a full disk holds it back.
    void store.changeSystemRows([{ type: 'put', key: spaceRange.from, content }])
  }

  /** Samples the dead bytes, and returns the round that is due, or null if none is. */
  #pollForRound(): ReclaimRound | null {
    const { deadBytes, freedBytes } = this.#options.counters
    const hasSettled = deadBytes - this.#polled.deadBytes < settledBytes
    const isShrinking = freedBytes - this.#polled.freedBytes >= settledBytes
    this.#polled = { deadBytes, freedBytes }
    if (this.#requested.state === 'running') return 'requested'
    if (this.#isDiskFull && !this.#hasSwept) return 'sweep'
    if (this.#isDiskFull) return deadBytes >= whileFullBytes ? 'dead' : null
    if (deadBytes < (hasSettled ? deadBytesMin.settled : deadBytesMin.growing)) return null
    const hasShrunk = !isShrinking && this.#shareOf(freedBytes) >= freedShareMin
    return hasShrunk || this.#deadShare >= deadShareMin ? 'dead' : null
  }

  get #levels(): Levels {
    const { levels } = this.#options
    assert(levels !== null, 'only a database with tables is compacted')
    return levels
  }

  get #isDiskFull(): boolean {
    return this.#options.disk.full !== null
  }

  get #deadShare(): number {
    return this.#shareOf(this.#options.counters.deadBytes)
  }

  #shareOf(bytes: number): number {
    const { deadBytes, liveBytesInTables } = this.#options.counters
    const tableBytes = sum(this.#levels.stats().levelBytes)
    return bytes / Math.max(1, tableBytes, liveBytesInTables + deadBytes)
  }

  #isWanted(round: ReclaimRound): boolean {
    if (this.#isStopped) return false
    if (round === 'requested') return true
    return this.#requested.state !== 'running' && (round === 'dead' || this.#isDiskFull)
  }

  async #round(round: ReclaimRound): Promise<void> {
    const { counters, log, mover } = this.#options
    if (round === 'requested') await mover?.compact((share) => this.#noteProgress(share / 2))
    const { progress: before } = this.#requested
    const { deadBytes } = counters
    const deadPerByteAverage = deadBytes / Math.max(1, await this.#sizeOf(0, areas.length))
    // A step is skipped if its share of dead bytes is below half the average. Less than half of all dead bytes then remain.
    const deadPerByteMin = deadPerByteAverage / 2
    const isUrgent = this.#deadShare >= urgentShare
    this.#stepMs = 0
    for (let first = 0; first < areas.length;) {
      const { end, bytes } = await this.#planStep(first)
      const dead = counters.deadIn(first, end)
      const isWorthwhile = dead > 0 && dead >= bytes * deadPerByteMin
      if (round !== 'dead' || isWorthwhile) {
        const clear = counters.prepareClear(first, end)
        if (!(await this.#compactInSteps(rangeOf(first, end), { round, isUrgent }))) return
        clear()
        // A round without sleeps can take hours, and a crash would lose the counts of all that time.
        await this.#save()
      }
      first = end
      if (round === 'requested') this.#noteProgress(before + ((1 - before) * end) / areas.length)
    }
    if (round !== 'dead') this.#hasSwept = true
    if (round === 'requested') this.#requested = { state: 'done', progress: 1, reason: null }
    log.debug({ round, deadBytes }, 'compacted dead rows')
  }

  #noteProgress(progress: number): void {
    this.#requested = { ...this.#requested, progress }
  }

  /** Finds the longest run of areas from `first` on that fits into one step. It has at least one area. */
  async #planStep(first: number): Promise<{ end: number; bytes: number }> {
    const bytesMax = this.#stepBytesMax
    let end = first + 1
    // Delivered hints die all at once. A step that went on beyond them would rewrite the live rows there.
    const hasDeadHints =
      first <= hintArea && this.#options.counters.deadIn(hintArea, hintArea + 1) > 0
    for (let endMax = hasDeadHints ? hintArea + 1 : areas.length; end < endMax;) {
      const middle = Math.ceil((end + endMax) / 2)
      if ((await this.#sizeOf(first, middle)) <= bytesMax) end = middle
      else endMax = middle - 1
    }
    return { end, bytes: await this.#sizeOf(first, end) }
  }

  /** Sleeps in proportion to the previous step, and while LevelDB or the clients need the compaction thread. */
  async #awaitTurn({ round, isUrgent }: RunningRound, stepMs: number): Promise<void> {
    const { clock, throttle, budget } = this.#options
    const sinceMs = clock.monotonic()
    const sleepFactor = () => {
      if (round === 'requested' || this.#isDiskFull) return 0
      return sleepPerWork(budget, isUrgent || this.#deadShare >= urgentShare)
    }
    while (this.#isWanted(round)) {
      const isBehind = this.#levels.stats().levelZeroTables >= levelZeroTablesBehind
      // The first step has no previous one, but must wait too while the governor pauses.
      const leftMs = Math.max(stepMs, 1) * sleepFactor() - (clock.monotonic() - sinceMs)
      if (leftMs <= 0 && !isBehind && !throttle.isSlowing) return
      await this.#sleeper.sleep(leftMs > 0 ? Math.min(Math.ceil(leftMs), pollMs) : pollMs)
      await this.#save()
    }
  }

  /** Removes the deleted entries of the key index where they would slow listings down. */
  async #compactIndex(): Promise<void> {
    for (const range of await this.#options.counters.indexDeletions.takeDenseRanges(this.#levels)) {
      if (!(await this.#compactInSteps(range, { round: 'dead', isUrgent: false }))) return
    }
  }

  /** Compacts a range. Returns false if the round is no longer wanted, or the disk has too little room. */
  async #compactInSteps(range: RowRange, running: RunningRound): Promise<boolean> {
    const { round } = running
    const { store, clock } = this.#options
    for (let { from } = range; from !== range.to;) {
      await this.#awaitTurn(running, this.#stepMs)
      if (!this.#isWanted(round)) return false
      const startedMs = clock.monotonic()
      const to = await this.#endOfStep({ from, to: range.to })
      // The counters include staged changes, so those must reach LevelDB before the compaction.
      await store.written()
      if (!(await this.#levels.compact({ from, to }, await this.#options.disk.spareBytes()))) {
        if (round === 'requested') throw new Error(lacksSpace)
        return false
      }
      this.#mayHaveObsoleteTables = true
      this.#stepMs = clock.monotonic() - startedMs
      from = to
    }
    return true
  }

  /** Returns the key at which the next step ends. A range that is too large for one step, such as the key index, is bisected. */
  async #endOfStep({ from, to }: RowRange): Promise<Buffer> {
    const bytesMax = stepTolerance * this.#stepBytesMax
    if ((await this.#levels.sizeOf({ from, to })) <= bytesMax) return to
    // A key is read as a number of fixed length, so that two keys have a middle.
    const numberOf = (key: Buffer) =>
      BigInt(`0x${Buffer.concat([key], bisectedBytes).toString('hex')}`)
    let low = numberOf(from)
    let high = numberOf(to)
    while (high - low > 1n) {
      const middle = (low + high) / 2n
      const end = Buffer.from(middle.toString(16).padStart(2 * bisectedBytes, '0'), 'hex')
      const bytes = await this.#levels.sizeOf({ from, to: end })
      if (bytes > bytesMax) high = middle
      else if (bytes < bytesMax * bisectedShareMin) low = middle
      else return end
    }
    return to
  }

  get #stepBytesMax(): number {
    return Math.max(writeBuffersPerStep * this.#levels.stats().writeBufferBytes, stepBytesMin)
  }

  /**
   * Flushes the write buffer, by compacting an empty range. If a scan is reading a table when a compaction replaces it,
   * LevelDB keeps the file until the next flush.
   */
  async #deleteObsoleteTables(): Promise<void> {
    const { from } = spaceRange
    this.#mayHaveObsoleteTables = false
    await this.#levels.compact({ from, to: from }, await this.#options.disk.spareBytes())
  }

  #sizeOf(first: number, end: number): Promise<number> {
    return this.#levels.sizeOf(rangeOf(first, end))
  }
}

/** The keys of the areas [first, end). */
function rangeOf(first: number, end: number): RowRange {
  const from = areas[first]?.from
  const to = areas[end - 1]?.to
  assert(from !== undefined && to !== undefined, 'the areas exist')
  return { from, to }
}
