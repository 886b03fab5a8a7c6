import type { Timers } from '../../../core/ports.ts'
import { isHintRowKey } from '../../../storage/hints/hint-row.ts'
import type { SyncedMark } from '../../../storage/leveldb/batch-chain.ts'
import { survivesSalvage } from '../../../storage/leveldb/derived-rows.ts'
import type { Database, DatabaseOperation, Place } from '../../../storage/rows/database.ts'
import { isDueRowKey, isMalformed, parseDueRowKey } from '../../../storage/rows/keys.ts'
import { placeIn } from '../../../storage/values/record.ts'
import type { SeededRandom } from './seeded-random.ts'
import { isFileId, SimFiles } from './sim-files.ts'
import { SortedRows } from './sorted-rows.ts'

/** The durable rows of a disk, by their key as a Latin-1 string, and its value files. Their ids sort after all rows. */
export type DiskImage = Map<string, Buffer>

export interface SimDiskOptions {
  readonly image: DiskImage
  readonly random: SeededRandom
  /** The range from which each batch's latency is drawn. */
  readonly writeMs: { readonly min: number; readonly max: number }
  /** The usual upper bound of a read's latency. With 0, point reads take one timer and scans no time. */
  readonly readMsMax: number
}

const emptyDiskBytes = 1e12
const slowReads = 0.05
const slowReadFactor = 10
const keptBySalvage = 0.8
const flipsInKeys = 0.25
const faultsInFiles = 0.75

/**
 * A simulated disk: the rows that the node reads, plus the image that would survive a power failure. Batches take virtual
 * time, and the one in flight may be lost. After a write error no later batch becomes durable, because recovery stops at a
 * hole in the log. Reads take virtual time too, so they finish out of order, and may be outdated when they do.
 */
export class SimDisk {
  readonly files: SimFiles
  readonly #random: SeededRandom
  readonly #writeMs: SimDiskOptions['writeMs']
  readonly #readMsMax: number
  /** Separate, so that reads do not change the faults of a seed. */
  readonly #readRandom: SeededRandom
  readonly #history = new Map<string, Buffer>()
  readonly #rolledBack = new Set<string>()
  #image: DiskImage
  #hintRows: number
  #unsynced: (readonly DatabaseOperation[])[] = []
  #rows: SortedRows | null = null
  #session = 0
  #failNextBatch = false
  #full = false
  #freeBytes = emptyDiskBytes
  #holed = false
  /** The content of the file `synced`. */
  #marked = 0
  /** The image from before the log, and the durable batches since. A start turns the log into a table. */
  #tables: DiskImage
  #log: (readonly DatabaseOperation[])[] = []
  /** Each batch takes this much longer. */
  stallMs = 0
  /** Each point read takes this much longer. */
  readStallMs = 0
  /** Each scan takes this much longer. */
  scanStallMs = 0
  /** Each point read and each scan fails. */
  failsReads = false
  /** Called with the old and new bytes when an object row loses its tombstones. */
  onTombstoneGone: (rowId: string, before: Buffer, after: Buffer | undefined) => void = () => {}
  /** Called when a hint is durably deleted. */
  onHintGone: (row: Buffer, before: Buffer) => void = () => {}
  /** Called before the disk loses a synced row, or any rows if `rowId` is null. A silent loss leaves valid checksums. */
  onLoss: (rowId: string | null, isSilent: boolean) => void = () => {}

  constructor(options: SimDiskOptions) {
    this.#image = new Map(options.image)
    this.#tables = this.copy()
    this.#hintRows = hintRowsIn(options.image)
    this.#random = options.random
    this.#writeMs = options.writeMs
    this.#readMsMax = options.readMsMax
    this.#readRandom = options.random.fork('reads')
    this.files = new SimFiles({
      ...options,
      random: options.random.fork('files'),
      image: () => this.#image,
      disk: this
    })
  }

  /** Opens the database for one node process. Batches wait on its timers. */
  async open(timers: Timers): Promise<Database> {
    const session = ++this.#session
    this.#flushLog()
    this.#holed = false
    const rows = new SortedRows(this.#image)
    this.#rows = rows
    const slice: Database['slice'] = async (from, to, limit, reverse = false) => {
      const found = rows.slice(from, to, limit, reverse)
      if (this.#readMsMax + this.scanStallMs === 0 && !this.failsReads) return found
      return this.#read(session, timers, found, this.scanStallMs)
    }
    return {
      levels: null,
      throttle: null,
      getMany: (keys) => {
        const found = keys.map((key) => rows.get(key.toString('latin1')))
        return this.#read(session, timers, found, this.readStallMs)
      },
      slice,
      sliceReadable: slice,
      batch: (operations) => this.#batch(session, rows, timers, operations),
      close: async () => {
        if (session !== this.#session) return
        this.#sync()
        this.#rows = null
      }
    }
  }

  /** Cuts the power. The batch in flight may be lost. */
  crash(reachedMax = this.#unsynced.length): void {
    this.#session++
    const reached = this.#unsynced.slice(0, this.#random.int(reachedMax + 1))
    for (const operations of reached) this.#apply(operations)
    this.#unsynced = []
    this.#rows = null
    this.files.crash()
  }

  /** Returns the durable contents of a row. */
  peek(id: string): Buffer | undefined {
    return this.#image.get(id)
  }

  /** Whether any hint would survive a power failure. */
  get hasHints(): boolean {
    return this.#hintRows > 0
  }

  /** Returns a row as the node would read it now, ignoring staged rows. */
  look(id: string): Buffer | undefined {
    return this.#rows?.get(id)
  }

  /** Returns the keys of the durable rows whose first character is `kind`. */
  rowsOf(kind: string): string[] {
    return [...this.#image.keys()].filter((id) => id.startsWith(kind))
  }

  /** Like `rowsOf`, but includes unsynced rows. */
  rowsWritten(kind: string): string[] {
    const ids = new Set(this.rowsOf(kind))
    for (const operations of this.#unsynced) {
      for (const { key } of operations) {
        const id = key.toString('latin1')
        if (id.startsWith(kind)) ids.add(id)
      }
    }
    return [...ids]
  }

  /** Copies the durable image. */
  copy(): DiskImage {
    return new Map(this.#image)
  }

  /** The node must be down. */
  replace(image: DiskImage, isSilent = false): void {
    this.onLoss(null, isSilent)
    this.#image = new Map(image)
    this.#hintRows = hintRowsIn(image)
    this.#unsynced = []
    this.#marked = 0
    this.files.forget()
    this.#flushLog()
  }

  /**
   * Simulates salvage: most rows survive, some vanish, and some revert to `older`, which may resurrect deleted rows.
   * The node must be down.
   */
  salvage(older: DiskImage): void {
    const image: DiskImage = new Map()
    for (const id of [...new Set([...this.#image.keys(), ...older.keys()])].sort()) {
      const isKept = this.#random.chance(keptBySalvage)
      const from = isKept ? this.#image : this.#random.chance(0.5) ? older : null
      const value = from?.get(id)
      if (value !== undefined && survivesSalvage(Buffer.from(id, 'latin1'))) image.set(id, value)
    }
    this.#replaceDatabase(image)
  }

  /** The number of durable batches since the start. */
  get logLength(): number {
    return this.#log.length
  }

  /** Drops the batches [from, to) of the log, as damage to its file does. The node must be down. */
  loseBatches(from: number, to = this.logLength): void {
    const image = new Map(this.#tables)
    for (const operation of this.#log.toSpliced(from, to - from).flat()) {
      const id = operation.key.toString('latin1')
      if (operation.type === 'put') image.set(id, operation.value)
      else image.delete(id)
    }
    for (const id of image.keys()) if (isFileId(id)) image.delete(id)
    for (const [id, bytes] of this.#image) if (isFileId(id)) image.set(id, bytes)
    this.#replaceDatabase(image)
  }

  get syncedMark(): SyncedMark {
    const record = (number: number) => {
      this.#marked = number
    }
    return { number: this.#marked, record }
  }

  /** Keeps the file `synced`, which lies beside the database. */
  #replaceDatabase(image: DiskImage): void {
    const marked = this.#marked
    this.replace(image)
    this.#marked = marked
  }

  #flushLog(): void {
    this.#tables = this.copy()
    this.#log = []
  }

  failNextBatch(): void {
    this.#failNextBatch = true
  }

  /** Stops injecting errors. A hole in the log remains until the database is reopened. */
  heal(): void {
    this.#failNextBatch = false
    this.#full = false
    this.empty()
  }

  setFull(full: boolean): void {
    this.#full = full
  }

  get isFull(): boolean {
    return this.#full
  }

  /** The reported free space. Writes ignore it and fail only if the disk is set to full. */
  get freeBytes(): number {
    return this.isFull ? 0 : this.#freeBytes
  }

  set freeBytes(bytes: number) {
    this.#freeBytes = bytes
  }

  /** Resets the reported free space. */
  empty(): void {
    this.#freeBytes = emptyDiskBytes
  }

  /** Whether the row was ever rolled back. */
  wasRolledBack(row: Buffer): boolean {
    return this.#rolledBack.has(row.toString('latin1'))
  }

  /** Silently corrupts one data row. Returns false if there is none. */
  tamper(how: 'forget' | 'flip' | 'old'): boolean {
    const ids = [...this.#image.keys()].filter((id) => /^[ov]/.test(id))
    if (ids.length === 0) return false
    const id = this.#random.pick(ids.sort())
    const place = placeIn(Buffer.from(id, 'latin1'), this.#image.get(id))
    if (place !== null && this.#random.chance(faultsInFiles))
      return this.#tamperFile(id, place, how)
    if (how === 'flip' && this.#random.chance(flipsInKeys)) return this.#flipKey(id)
    return this.corrupt(id, how)
  }

  /** Flips a bit of a record, lets its file vanish, or cuts the file as an older copy of it would be. */
  #tamperFile(id: string, place: Place, how: 'forget' | 'flip' | 'old'): boolean {
    const at = place.offset + this.#random.int(place.length)
    const isLost = (other: string) => {
      const {
        file,
        offset = 0,
        length = 0
      } = placeIn(Buffer.from(other, 'latin1'), this.#image.get(other)) ?? {}
      if (how === 'flip') return other === id
      return file === place.file && (how === 'forget' || offset + length > at)
    }
    for (const lost of this.rowsOf('v').filter(isLost)) this.onLoss(lost, false)
    if (how === 'flip') this.files.flip(place.file, at)
    else this.files.cut(place.file, how === 'forget' ? null : at)
    return true
  }

  /** Like `tamper`, for the contents of a given row. */
  corrupt(id: string, how: 'forget' | 'flip' | 'old', old = this.#history.get(id)): boolean {
    const value = how === 'forget' ? null : how === 'flip' ? this.#flipped(id) : old
    if (value === undefined) return false
    this.onLoss(id, how !== 'flip')
    if (how === 'old') this.#rolledBack.add(id)
    this.overwrite(id, value)
    return true
  }

  /** Replaces or removes a durable row. Unlike `corrupt`, it reports no loss, so the checks excuse nothing because of it. */
  overwrite(id: string, value: Buffer | null): void {
    if (value === null) {
      this.#image.delete(id)
      this.#rows?.delete(id)
    } else {
      this.#image.set(id, value)
      this.#rows?.set(id, value)
    }
  }

  /** Moves the row to a corrupted key of the same kind. */
  #flipKey(id: string): boolean {
    const value = this.#image.get(id)
    if (value === undefined) return false
    this.onLoss(id, true)
    const key = Buffer.from(id, 'latin1')
    const at = 1 + this.#random.int(key.length - 1)
    const flipped = Buffer.from(key)
    flipped[at] = (flipped[at] ?? 0) ^ (1 << this.#random.int(8))
    this.#image.delete(id)
    this.#image.set(flipped.toString('latin1'), value)
    this.#rows?.delete(id)
    this.#rows?.set(flipped.toString('latin1'), value)
    return true
  }

  #flipped(id: string): Buffer | undefined {
    const value = this.#image.get(id)
    if (value === undefined) return undefined
    const flipped = Buffer.from(value)
    const at = this.#random.int(flipped.length)
    flipped[at] = (flipped[at] ?? 0) ^ (1 << this.#random.int(8))
    return flipped
  }

  /** Answers a read later. Its result is that of the time of the call, as in LevelDB. */
  #read<T>(session: number, timers: Timers, result: T, stallMs: number): Promise<T> {
    const factor = this.#readRandom.chance(slowReads) ? slowReadFactor : 1
    const delayMs = this.#readRandom.between(0, this.#readMsMax * factor) + stallMs
    return new Promise((resolve, reject) => {
      timers.set(() => {
        if (session !== this.#session) return
        if (this.failsReads) reject(new Error('IO error: 000005.ldb: Input/output error'))
        else resolve(result)
      }, delayMs)
    })
  }

  #batch(
    session: number,
    rows: SortedRows,
    timers: Timers,
    operations: DatabaseOperation[]
  ): Promise<void> {
    const fails = this.#failNextBatch || this.#full
    this.#failNextBatch = false
    if (fails) this.#holed = true
    // From here on, the batch may or may not survive a crash.
    if (!this.#holed) this.#unsynced.push(operations)
    const delayMs = this.#random.between(this.#writeMs.min, this.#writeMs.max) + this.stallMs
    return new Promise((resolve, reject) => {
      timers.set(() => {
        if (session !== this.#session) return
        if (fails)
          return reject(new Error(this.#full ? 'no space left on device' : 'input/output error'))
        rows.apply(operations)
        if (!this.#holed) this.#syncUpTo(operations)
        resolve()
      }, delayMs)
    })
  }

  #syncUpTo(batch: readonly DatabaseOperation[]): void {
    const end = this.#unsynced.indexOf(batch) + 1
    for (const operations of this.#unsynced.splice(0, end)) this.#apply(operations)
  }

  #sync(): void {
    for (const operations of this.#unsynced) this.#apply(operations)
    this.#unsynced = []
  }

  #apply(operations: readonly DatabaseOperation[]): void {
    this.#log.push(operations)
    const gone = operations.flatMap(({ type, key }) => {
      if (type !== 'del' || !isDueRowKey(key) || isMalformed(key)) return []
      const entry = parseDueRowKey(key)
      if (entry.kind === 'receipts') return []
      const rowId = entry.key.id
      const before = this.#image.get(rowId)
      return before === undefined ? [] : [{ rowId, before }]
    })
    for (const operation of operations) {
      const id = operation.key.toString('latin1')
      const before = this.#image.get(id)
      if (before !== undefined) this.#history.set(id, before)
      if (operation.type === 'put') this.#image.set(id, operation.value)
      else this.#image.delete(id)
      if (!isHintRowKey(operation.key)) continue
      if (operation.type === 'put') this.#hintRows += before === undefined ? 1 : 0
      else if (before !== undefined) {
        this.#hintRows--
        this.onHintGone(operation.key, before)
      }
    }
    for (const { rowId, before } of gone) {
      this.onTombstoneGone(rowId, before, this.#image.get(rowId))
    }
  }
}

function hintRowsIn(image: DiskImage): number {
  return [...image.keys()].filter((id) => isHintRowKey(Buffer.from(id, 'latin1'))).length
}
