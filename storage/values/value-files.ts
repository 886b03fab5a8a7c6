/** Keeps the large values in append-only files. docs/internals/value-files.md has the rules, to whose numbers this folder refers. */

import { latin1Of, noBytes } from '../../core/bytes.ts'
import { valueFilesLevel } from '../../core/feature-level.ts'
import { checksum64 } from '../../core/hash.ts'
import { batches, sumOf } from '../../core/lists.ts'
import { forEachAtOnce } from '../../core/waiting.ts'
import { Mutex } from '../counts/mutex.ts'
import type { Database, DatabaseOperation, LargeValues, Place } from '../rows/database.ts'
import { isValueRowKey } from '../rows/keys.ts'
import { sealedPut } from '../rows/row-operations.ts'
import { Appender } from './appender.ts'
import { compressedRecord, mayCompress } from './compression.ts'
import { deadBytesOf, type FileTable, type ValueFile } from './file-table.ts'
import type { Files } from './files.ts'
import { bodyOf, encodePlace, encodeRecord, headOfOwn, isSamePlace, placeIn } from './record.ts'

/** A record that the mover has copied. */
export interface Move {
  readonly key: Buffer
  readonly from: Place
  readonly to: Place
}

/** A row that is deleted may hold a value itself, so few are looked up at once. */
const lookupsAtOnce = 16
/** A commit queues behind the reads in the thread pool, so one call keeps few of them in flight. */
const readsAtOnce = 8

/**
 * Wraps a database, so that the row of a large value holds only its place in a file. `getMany` returns the value, and a slice
 * returns the place. Rows that hold a value themselves stay as they are.
 */
export class ValueFiles implements LargeValues {
  readonly database: Database
  /** The wrapped database, whose rows have places. */
  readonly rows: Database
  readonly files: Files
  readonly table: FileTable
  readonly appender: Appender
  /** The sizes of the records that batches have added and killed, and of those that the mover has copied, since the start. */
  readonly totals = { addedBytes: 0, killedBytes: 0, movedBytes: 0 }
  /** Whether new values go to files. */
  isOn: boolean
  /** Receives the size of each row of a large value that a batch deletes while the files are on. */
  onDeadRow: (key: Buffer, bytes: number) => void = () => {}
  /** Called after a batch that has added or killed a record. */
  onChange: () => void = () => {}
  /** Makes the batches of the store and of the mover take turns. */
  readonly #writer = new Mutex()
  /** The batch that has failed. None may follow it. */
  #failed: Promise<void> | null = null

  constructor(rows: Database, files: Files, table: FileTable) {
    this.rows = rows
    this.files = files
    this.table = table
    this.appender = new Appender(files, table)
    this.isOn = table.hasBegun
    const { levels } = rows
    this.database = {
      ...rows,
      values: this,
      levels: levels && {
        ...levels,
        scanLeaves: (request, treeKey) => levels.scanLeaves(request, treeKey, this.database)
      },
      getMany: (keys) => (keys.some(isValueRowKey) ? this.#getMany(keys) : rows.getMany(keys)),
      batch: (operations) => this.#writer.run(() => this.#batch(operations)),
      close: () => Promise.allSettled([this.appender.close(), files.close()]).then(rows.close)
    }
  }

  get liveBytes(): number {
    return sumOf(this.table.all(), ({ liveBytes }) => liveBytes)
  }

  get deadBytes(): number {
    return sumOf(this.table.all(), deadBytesOf)
  }

  /** Call it once the data directory records the level, so that no earlier release opens a database with files. */
  followFeatureLevel(level: number): void {
    this.isOn ||= level >= valueFilesLevel
  }

  readonly put = (key: Buffer, value: Buffer): DatabaseOperation => {
    if (!this.isOn) return sealedPut(key, value)
    const place = mayCompress(value)
      ? compressedRecord(this.files, key, value).then((record) => this.appender.append(record))
      : this.appender.append(encodeRecord(key, [Buffer.from(checksum64(key, value)), value]))
    return { type: 'put', key, value, place }
  }

  isLost(key: Buffer, row: Buffer): boolean {
    const place = placeIn(key, row)
    return place !== null && !this.table.covers(place)
  }

  /** Returns the bytes at a place, as far as they exist. */
  async read(place: Place): Promise<Buffer> {
    if (!this.table.covers(place)) return noBytes
    return this.files.read(place.file, place.offset, Buffer.allocUnsafeSlow(place.length))
  }

  /** Lets the rows name the copies of their records, unless they have changed meanwhile (rule 6). */
  async move(moves: readonly Move[]): Promise<void> {
    try {
      await this.appender.synced()
      await this.#writer.run(async () => {
        const rows = await this.rows.getMany(moves.map(({ key }) => key))
        const current = moves.filter(({ key, from }, i) => isSamePlace(placeIn(key, rows[i]), from))
        for (const { from } of current) this.table.noteDead(from)
        await this.#write(current.map(({ key, to }) => this.#placed(key, to)))
      })
    } finally {
      for (const { to } of moves) this.table.noteSettled(to)
      this.totals.movedBytes += sumOf(moves, ({ to }) => to.length)
    }
  }

  /**
   * Deletes a sealed file that no row names. The next start must not take it for lost, so its row says that first. If the count
   * was right, this needs no write, and so no free space (rule 10).
   */
  async remove(file: ValueFile): Promise<void> {
    await this.#writer.run(async () => {
      await this.#failed
      if (!file.isCounted || file.liveBytes === 0) return
      this.table.setCounts(file, { syncedBytes: 0, liveBytes: 0 })
      await this.#write([])
    })
    await this.files.remove(file.number)
    this.table.remove(file)
  }

  /** Writes the rows of the files that have changed without a batch. */
  recordCounts(): Promise<void> {
    return this.#writer.run(() => this.#write([]))
  }

  async #getMany(keys: Buffer[]): Promise<(Buffer | undefined)[]> {
    const rows = await this.rows.getMany(keys)
    await forEachAtOnce(keys.entries(), Math.min(keys.length, readsAtOnce), async ([i, key]) => {
      rows[i] = await this.#valueOf(key, rows[i])
    })
    return rows
  }

  /** Returns what the row would hold without files. A damaged value has no bytes, so it fails its checksum. */
  async #valueOf(key: Buffer, row: Buffer | undefined): Promise<Buffer | undefined> {
    const place = placeIn(key, row)
    if (place === null) return row
    const record = await this.read(place)
    const head = headOfOwn(key, record)
    if (head?.expandedSize === 0) return bodyOf(record, head)
    if (head !== null)
      return this.files.expand(bodyOf(record, head), head.expandedSize).catch(() => noBytes)
    // Rule 8: the mover may have deleted the file since the row was read.
    const [again] = await this.rows.getMany([key])
    if (!isSamePlace(placeIn(key, again), place)) return this.#valueOf(key, again)
    // The repaired value must not go to a file that was cut or deleted.
    if (place.file === this.appender.open?.number) this.appender.seal()
    return noBytes
  }

  #batch(operations: DatabaseOperation[]): Promise<void> {
    if (this.isOn && operations.some(({ key }) => isValueRowKey(key)))
      return this.#batchWithValues(operations)
    return this.#failed ?? this.#keepFailure(this.rows.batch(operations))
  }

  async #batchWithValues(operations: readonly DatabaseOperation[]): Promise<void> {
    const [added, places] = await Promise.all([
      this.#syncValues(operations),
      this.#placesOfDeleted(operations)
    ])
    const rows = operations.map((operation) => {
      const { key } = operation
      if (!isValueRowKey(key)) return operation
      const [id, place] = [latin1Of(key), added.get(operation)]
      const old = places.get(id)
      if (old) this.#noteKilled(old)
      places.set(id, place ?? null)
      return place === undefined ? operation : this.#placed(key, place)
    })
    await this.#write(rows)
    for (const place of added.values()) {
      this.table.noteSettled(place)
      this.totals.addedBytes += place.length
    }
    this.onChange()
  }

  /** Rule 1: returns the places of a batch's new values once they are durable. */
  async #syncValues(
    operations: readonly DatabaseOperation[]
  ): Promise<Map<DatabaseOperation, Place>> {
    const added = new Map<DatabaseOperation, Place>()
    for (const operation of operations)
      if (operation.type === 'put' && operation.place) added.set(operation, await operation.place)
    if (added.size > 0) await this.appender.synced()
    return added
  }

  /** Returns, by the id of each row that a batch deletes, the place that it has before. An unreadable row only spoils a count. */
  async #placesOfDeleted(
    operations: readonly DatabaseOperation[]
  ): Promise<Map<string, Place | null>> {
    const places = new Map<string, Place | null>()
    const deleted = operations.filter(({ type, key }) => type === 'del' && isValueRowKey(key))
    for (const some of batches(deleted, lookupsAtOnce)) {
      const rows = await this.rows.getMany(some.map(({ key }) => key)).catch(() => [])
      for (const [i, { key }] of some.entries()) {
        places.set(latin1Of(key), placeIn(key, rows[i]))
        this.onDeadRow(key, key.length + (rows[i]?.length ?? 0))
      }
    }
    return places
  }

  #noteKilled(place: Place): void {
    this.table.noteDead(place)
    this.totals.killedBytes += place.length
  }

  #placed(key: Buffer, place: Place): DatabaseOperation {
    this.table.noteLive(place)
    return { type: 'put', key, value: encodePlace(place) }
  }

  /** Rules 4 and 9: the rows of the files change in the same batch as the places. */
  #write(operations: DatabaseOperation[]): Promise<void> {
    const all = operations.concat(this.table.takeOperations())
    return this.#failed ?? this.#keepFailure(this.rows.batch(all))
  }

  #keepFailure(batch: Promise<void>): Promise<void> {
    batch.catch(() => {
      this.#failed = batch
    })
    return batch
  }
}
