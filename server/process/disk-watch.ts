import { assert } from '../../core/assert.ts'
import { AnnealError } from '../../core/errors.ts'
import { mebi } from '../../core/limits.ts'
import type { Log, TimerHandle, Timers } from '../../core/ports.ts'
import { showSize } from '../../core/wording.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'

export interface DiskSpace {
  readonly freeBytes: number
  readonly totalBytes: number
}

/** The state of a disk that refuses values. */
export interface FullDisk {
  readonly freeBytes: number
  readonly minFreeBytes: number
  readonly acceptsDeletes: boolean
}

interface DiskWatchOptions {
  /** Measures the file system of the data directory. */
  readonly read: () => Promise<DiskSpace>
  readonly timers: Timers
  readonly log: Log
  /** `limits.minFreeDiskBytes`. Null for the default, which depends on the size of the disk. */
  readonly minFreeBytes: number | null
  /** The free space that the database's compactions may need at once. */
  readonly workingBytes: number
  readonly nodeId: string
  /** Bytes that are staged but not yet written. */
  readonly pendingBytes: () => number
}

const intervalMs = 2000
/** Writes resume once the free space exceeds the limit by this factor. This keeps them from flapping near the limit. */
const resumeFactor = 1.1
/** The least free space that is kept for compactions by default. */
export const reserveBytesMin = 256 * mebi
/** By default, at most this share of a small disk is kept free. */
const freeShareMax = 1 / 2
/** The warning about a disk begins this share of its size before the node refuses values. */
const warningShare = 0.15
/** The share of the reserve that must be free for each kind of write that may use the reserve. */
const reserveShares = { moves: 1 / 2, deletes: 1 / 4, any: 1 / 16 }
/** The disk is measured at least this many times while writes use up the distance to the next threshold. */
const measurementsPerDistance = 10

/** The free bytes below which the node refuses each kind of write. Each threshold is lower than the one before. */
interface Thresholds {
  readonly values: number
  /** The rows of a membership change. */
  readonly moves: number
  readonly deletes: number
  /** Below this, the node holds back all writes, even those of its own system rows. */
  readonly any: number
}

/** The result of the latest measurement. */
interface Measurement {
  readonly space: DiskSpace
  readonly needed: Thresholds
}

function thresholdsOf(
  totalBytes: number,
  minFreeBytes: number | null,
  workingBytes: number
): Thresholds {
  const wanted = Math.max(workingBytes, reserveBytesMin)
  const values = minFreeBytes ?? Math.min(wanted, Math.ceil(totalBytes * freeShareMax))
  const reserve = Math.min(values, wanted)
  return {
    values,
    moves: reserve * reserveShares.moves,
    deletes: reserve * reserveShares.deletes,
    any: reserve * reserveShares.any
  }
}

/** The lowest limit that a node with the default settings can have on a disk of this size. */
export function leastDefaultLimitOf(totalBytes: number): number {
  return thresholdsOf(totalBytes, null, 0).values
}

/** The free bytes below which the status, `anneal doctor` and the alert warn of a disk that refuses values below `minFreeBytes`. */
export function warningBytesOf(totalBytes: number, minFreeBytes: number): number {
  return minFreeBytes + Math.ceil(totalBytes * warningShare)
}

/**
 * Decides which writes a nearly full disk accepts. LevelDB needs room to compact, and stops if it runs out. As free space
 * shrinks, the node first refuses values with `disk_full`, then the rows of a membership change, then deletes, and
 * finally holds back its own system rows. Reads are always served.
 */
export class DiskWatch {
  readonly #options: DiskWatchOptions
  readonly #onOutOfSpace = new Set<() => void>()
  #timer: TimerHandle | null = null
  /** Null before the first measurement. */
  #latest: Measurement | null = null
  /** The bytes written since the last measurement. A fast disk can fill up between two measurements. */
  #writtenBytes = 0
  #isMeasuring = false
  #isClosed = false
  /** Whether values were refused at the latest measurement. */
  #isRefusing = false
  /** Null unless all writes are held back. */
  #room: PromiseWithResolvers<void> | null = null

  constructor(options: DiskWatchOptions) {
    this.#options = options
  }

  /** The size and the free space of the disk. Null before the first measurement. */
  get space(): DiskSpace | null {
    return this.#latest?.space ?? null
  }

  /** The free space that values need. Null before the first measurement. */
  get minFreeBytes(): number | null {
    return this.#latest?.needed.values ?? null
  }

  /** The state of the disk while it refuses values, and otherwise null. */
  get full(): FullDisk | null {
    if (this.#latest === null) return null
    const { values, deletes } = this.#latest.needed
    const usedBytes = this.#writtenBytes + this.#options.pendingBytes()
    const freeBytes = Math.max(0, this.#latest.space.freeBytes - usedBytes)
    if (freeBytes >= values * (this.#isRefusing ? resumeFactor : 1)) return null
    return { freeBytes, minFreeBytes: values, acceptsDeletes: freeBytes >= deletes }
  }

  /** The error for a write of this kind, or null if it is accepted. */
  refusal(kind: WriteKind): AnnealError | null {
    const { full } = this
    if (full === null) return null
    assert(this.#latest !== null, 'only a measured disk is full')
    if (kind === 'delete' && full.acceptsDeletes) return null
    if (kind === 'move' && full.freeBytes >= this.#latest.needed.moves) return null
    const { freeBytes, minFreeBytes } = full
    const detail = `the disk of node ${this.#options.nodeId} is nearly full (${describeSpace(full)}): ${whatToDo(full)}`
    return new AnnealError('disk_full', detail, { freeBytes, minFreeBytes })
  }

  /** While all writes are held back, a promise that resolves when they may continue. Otherwise null. */
  get room(): Promise<void> | null {
    return this.#room?.promise ?? null
  }

  /** Throws `disk_full` while all writes are held back. */
  checkRoom(): void {
    if (this.#room !== null) throw this.#outOfSpace()
  }

  /** Waits for a write, but rejects with `disk_full` once writes are held back, which may last hours. The write still happens later. */
  unlessFull<T>(write: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const giveUp = () => reject(this.#outOfSpace())
      this.#onOutOfSpace.add(giveUp)
      write.then(resolve, reject).finally(() => this.#onOutOfSpace.delete(giveUp))
      if (this.#room !== null) giveUp()
    })
  }

  /** Measures free space now, and periodically from then on. */
  async start(): Promise<void> {
    await this.#measure()
    if (this.#isClosed) return
    this.#timer = this.#options.timers.set(() => void this.start(), intervalMs)
  }

  /** Counts a written batch. Measures early once a tenth of the distance to the next threshold is used. */
  noteWritten(bytes: number): void {
    this.#writtenBytes += bytes
    if (this.#latest === null || this.#isMeasuring) return
    const { freeBytes } = this.#latest.space
    const { values, deletes } = this.#latest.needed
    const distance = freeBytes - (freeBytes < values ? deletes : values)
    if (this.#writtenBytes > distance / measurementsPerDistance) void this.#measure()
  }

  /** Stops the measurements, and lets the writes that are held back continue. */
  close(): void {
    this.#isClosed = true
    this.#holdOrReleaseWrites()
    this.#options.timers.clear(this.#timer)
  }

  /** Measures the free space that a compaction may use. */
  async spareBytes(): Promise<number> {
    await this.#measure()
    if (this.#latest === null) return 0
    return this.#latest.space.freeBytes - this.#latest.needed.any
  }

  async #measure(): Promise<void> {
    const { log, read, minFreeBytes, workingBytes } = this.#options
    this.#isMeasuring = true
    try {
      const writtenBefore = this.#writtenBytes
      const space = await read()
      this.#latest = { space, needed: thresholdsOf(space.totalBytes, minFreeBytes, workingBytes) }
      // An overlapping measurement may have subtracted the same bytes already.
      this.#writtenBytes = Math.max(0, this.#writtenBytes - writtenBefore)
    } catch (thrown) {
      log.error({ reason: AnnealError.from(thrown).message }, 'cannot measure free disk space')
    }
    this.#isMeasuring = false
    this.#holdOrReleaseWrites()
    this.#noteRefusal()
  }

  /** Records and logs that the node has begun or ceased to refuse values. */
  #noteRefusal(): void {
    const { log } = this.#options
    const refusal = this.refusal('value')
    const isRefusing = refusal !== null
    if (isRefusing === this.#isRefusing) return
    this.#isRefusing = isRefusing
    const fields = { freeBytes: this.space?.freeBytes, totalBytes: this.space?.totalBytes }
    if (isRefusing) log.error(fields, refusal.message)
    else log.info(fields, 'the disk has room again: values are accepted')
  }

  #holdOrReleaseWrites(): void {
    const latest = this.#latest
    const isOutOfSpace = latest !== null && latest.space.freeBytes < latest.needed.any
    if (isOutOfSpace && !this.#isClosed) {
      this.#room ??= Promise.withResolvers()
      for (const giveUp of this.#onOutOfSpace) giveUp()
    } else {
      this.#room?.resolve()
      this.#room = null
    }
  }

  #outOfSpace(): AnnealError {
    const detail = `the disk of node ${this.#options.nodeId} is full, and nothing is written until there is room: free some space`
    return new AnnealError('disk_full', detail)
  }
}

/** Formats the free space and the limit for a message. */
export function describeSpace({ freeBytes, minFreeBytes }: FullDisk): string {
  return `${showSize(freeBytes)} free, limit ${showSize(minFreeBytes)}`
}

/** The advice in a `disk_full` error. */
export function whatToDo({ acceptsDeletes }: Pick<FullDisk, 'acceptsDeletes'>): string {
  return acceptsDeletes
    ? 'all puts are refused until 10 % more than the limit is free, but deletes are accepted; delete keys, free or add disk space, or lower limits.minFreeDiskBytes'
    : 'puts are refused, and deletes too, because the database needs the remaining space; free or add disk space'
}
