import { AnnealError } from '../../core/errors.ts'
import type { Log, TimerHandle, Timers } from '../../core/ports.ts'
import { showSize } from '../../core/show-size.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'
import type { FullDisk } from '../peers/wire/frames.ts'

export interface DiskSpace {
  readonly freeBytes: number
  readonly totalBytes: number
}

export interface DiskWatchOptions {
  readonly read: () => Promise<DiskSpace>
  readonly timers: Timers
  readonly log: Log
  /** Null: the smaller of 256 MiB and 5 % of the file system. */
  readonly minFreeBytes: number | null
  readonly nodeId: string
  /** Bytes that were taken in and are not written yet. */
  readonly pendingBytes: () => number
  /** Gives some space of deleted rows back, using up to `freeBytes` for a while. Answers false where there is none to give. */
  readonly reclaim: (freeBytes: number) => Promise<boolean>
}

const intervalMs = 2000
// Free space that is about the limit must not make writes stop and go by the second.
const resumeFactor = 1.1
const roomyFactor = 2
// Of the room that was left, what may be written before the next look.
const unseenFraction = 0.1
const mebi = 1024 * 1024
const defaultFreeBytes = 256 * mebi
const defaultFreeFraction = 0.05

/** A share of the space that values need to be free, and never more than what LevelDB needs, however high the limit is. */
interface Reserve {
  readonly fraction: number
  readonly bytesMax: number
}
/** With less than this free, deletes are refused too: LevelDB needs the rest to merge tables, which is what makes room. */
const deletesReserve: Reserve = { fraction: 1 / 4, bytesMax: 64 * mebi }
/** With less than this free, the node keeps even its own notes. */
const lastReserve: Reserve = { fraction: 1 / 16, bytesMax: 16 * mebi }

/**
 * Refuses values while the disk is nearly full: LevelDB needs room to compact, and a database that meets a full disk
 * stops. Reads go on, and so do deletes, from a reserve of their own: without them nobody could make room through the
 * database. Values are taken again once there is room. What was written since the last look counts as gone, and much of it
 * brings the next look forward: a fast disk is filled within two seconds.
 */
export class DiskWatch {
  readonly #options: DiskWatchOptions
  #timer: TimerHandle | null = null
  #space: DiskSpace | null = null
  #writtenBytes = 0
  #looking = false
  #closed = false
  #isRefusing = false
  /** Resolved once there is room again; null where there is. */
  #room: PromiseWithResolvers<void> | null = null
  /** Called as soon as there is no room. */
  readonly #givingUp = new Set<() => void>()

  constructor(options: DiskWatchOptions) {
    this.#options = options
  }

  get space(): DiskSpace | null {
    return this.#space
  }

  /** With less than this free, values are refused; null before the disk was looked at. */
  get minFreeBytes(): number | null {
    return this.#space === null ? null : this.#minFreeBytes(this.#space)
  }

  /** What is left while values are refused; null while they are taken. */
  get full(): FullDisk | null {
    const space = this.#space
    if (space === null) return null
    const minFreeBytes = this.#minFreeBytes(space)
    const takenBytes = this.#writtenBytes + this.#options.pendingBytes()
    const freeBytes = Math.max(0, space.freeBytes - takenBytes)
    if (freeBytes >= minFreeBytes * (this.#isRefusing ? resumeFactor : 1)) return null
    const acceptsDeletes = freeBytes >= reserved(deletesReserve, minFreeBytes)
    return { freeBytes, minFreeBytes, acceptsDeletes }
  }

  /** Why writes of this kind are refused at the moment; null where they are not. */
  refusal(kind: WriteKind): AnnealError | null {
    const { full } = this
    if (full === null || (kind === 'delete' && full.acceptsDeletes)) return null
    const { freeBytes, minFreeBytes } = full
    const detail = `the disk of node ${this.#options.nodeId} is nearly full (${describeSpace(full)}): ${whatToDo(full)}`
    return new AnnealError('disk_full', detail, { freeBytes, minFreeBytes })
  }

  /**
   * Resolves once there is any room at all; null where there is. A database that meets a full disk stops, and all that the
   * node writes while clients may not, notes of repair and the like, can wait.
   */
  get room(): Promise<void> | null {
    return this.#room?.promise ?? null
  }

  /** Errors: `disk_full` where there is no room at all. */
  checkRoom(): void {
    if (this.#room !== null) throw this.#full()
  }

  /**
   * What comes of `work`, which waits for something to be written. Rejects with `disk_full` as soon as there is no room at
   * all, and what waits is written later all the same: that may take hours, in which somebody else may wait for the caller.
   */
  unlessFull<T>(work: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const giveUp = () => reject(this.#full())
      this.#givingUp.add(giveUp)
      work.then(resolve, reject).finally(() => this.#givingUp.delete(giveUp))
      if (this.#room !== null) giveUp()
    })
  }

  #full(): AnnealError {
    const { nodeId } = this.#options
    const detail = `the disk of node ${nodeId} is full, and nothing is written until there is room: free some space`
    return new AnnealError('disk_full', detail)
  }

  /** Looks once, and from then on every two seconds, or sooner where much is written. */
  async start(): Promise<void> {
    await this.#look()
    if (this.#closed) return
    const again = () => void this.#makeRoom().then(() => this.start())
    this.#timer = this.#options.timers.set(again, intervalMs)
  }

  /** Once values are refused, until there is so much room that they are not refused again at once. */
  async #makeRoom(): Promise<void> {
    const { reclaim, log } = this.#options
    if (!this.#isRefusing) return
    try {
      while (!this.#closed && this.#space !== null) {
        const minFreeBytes = this.#minFreeBytes(this.#space)
        const { freeBytes } = this.#space
        if (freeBytes > minFreeBytes * roomyFactor) return
        if (!(await reclaim(freeBytes - reserved(lastReserve, minFreeBytes)))) return
        await this.#look()
      }
    } catch (thrown) {
      const reason = AnnealError.from(thrown).message
      log.warn({ reason }, 'the space of deleted rows could not be given back')
    }
  }

  /** To be told of every batch that was written. */
  noteWritten(bytes: number): void {
    this.#writtenBytes += bytes
    if (this.#space === null || this.#looking) return
    const { freeBytes } = this.#space
    const minFreeBytes = this.#minFreeBytes(this.#space)
    const next = freeBytes < minFreeBytes ? reserved(deletesReserve, minFreeBytes) : minFreeBytes
    if (this.#writtenBytes > (freeBytes - next) * unseenFraction) void this.#look()
  }

  async #look(): Promise<void> {
    const { log } = this.#options
    this.#looking = true
    try {
      const writtenBefore = this.#writtenBytes
      this.#space = await this.#options.read()
      this.#writtenBytes -= writtenBefore
    } catch (thrown) {
      log.error(
        { reason: AnnealError.from(thrown).message },
        'the free space of the disk cannot be read'
      )
    }
    this.#looking = false
    this.#holdWrites()
    this.#tell(this.refusal('value'))
  }

  #holdWrites(): void {
    const space = this.#space
    const isOut =
      space !== null && space.freeBytes < reserved(lastReserve, this.#minFreeBytes(space))
    if (isOut && !this.#closed) {
      this.#room ??= Promise.withResolvers()
      for (const giveUp of this.#givingUp) giveUp()
      return
    }
    this.#room?.resolve()
    this.#room = null
  }

  #tell(refusal: AnnealError | null): void {
    const { log } = this.#options
    if (!this.#isRefusing && refusal !== null) log.error({ ...this.#space }, refusal.message)
    if (this.#isRefusing && refusal === null)
      log.info({ ...this.#space }, 'the disk has room again: values are taken')
    this.#isRefusing = refusal !== null
  }

  close(): void {
    this.#closed = true
    this.#holdWrites()
    if (this.#timer !== null) this.#options.timers.clear(this.#timer)
  }

  #minFreeBytes({ totalBytes }: DiskSpace): number {
    const byDefault = Math.min(defaultFreeBytes, totalBytes * defaultFreeFraction)
    return Math.ceil(this.#options.minFreeBytes ?? byDefault)
  }
}

function reserved({ fraction, bytesMax }: Reserve, minFreeBytes: number): number {
  return Math.min(minFreeBytes * fraction, bytesMax)
}

/** For people: how much is free, and how much would have to be. */
export function describeSpace({ freeBytes, minFreeBytes }: FullDisk): string {
  return `${showSize(freeBytes)} free, limit ${showSize(minFreeBytes)}`
}

/** For people whose write was refused by full disks. */
export function whatToDo({ acceptsDeletes }: Pick<FullDisk, 'acceptsDeletes'>): string {
  return acceptsDeletes
    ? 'values are refused, smaller ones in place of larger ones too, until a tenth more than the limit is free. Deletes are taken and make room: delete keys, free or add disk space, or lower limits.minFreeDiskBytes'
    : 'values are refused, and deletes too, since the database needs the rest to go on: free or add disk space'
}
