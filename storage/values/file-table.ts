import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { tryDecode } from '../../core/errors.ts'
import { type Database, type DatabaseOperation, type Place, slicesOf } from '../rows/database.ts'
import {
  nextFileKey,
  numberOfRowKey,
  rowAfter,
  valueFileRowKey,
  valueFilesRange
} from '../rows/keys.ts'
import { decodeSealed, encodeSealed } from '../rows/row-codec.ts'
import { valueFileName } from './files.ts'

/** What the row of a file says. It is written in each batch that names a place in the file, or kills one. */
interface FileRow {
  /** The end of the last record that a row has named. The file was synced up to there. */
  syncedBytes: number
  /** The size of the records that rows name. It only tells the mover which file to take. */
  liveBytes: number
}

export interface ValueFile extends FileRow {
  readonly number: number
  size: number
  /** The records that are appended, and whose batch has not ended. No row shows them, although they are not dead. */
  pendingBytes: number
  /** False if the file has no row that can be believed. It then counts as live, until the mover has read it. */
  isCounted: boolean
}

export function deadBytesOf({ size, liveBytes, pendingBytes }: ValueFile): number {
  return Math.max(0, size - liveBytes - pendingBytes)
}

/** The state of all files of a database, and the rows that record it. */
export class FileTable {
  readonly #files = new Map<number, ValueFile>()
  /** The files whose rows the next batch with a large value writes or deletes. */
  readonly #changed = new Set<number>()
  #next = 1
  #recordedNext = 1
  /** Says which file has lost synced values before this start; null if none has. */
  loss: string | null = null

  /** Compares the rows with the sizes of the files. It changes nothing. */
  static async load(database: Database, sizes: ReadonlyMap<number, number>): Promise<FileTable> {
    const table = new FileTable()
    const recorded = new Map<number, FileRow | null>()
    for await (const rows of slicesOf(database, valueFilesRange)) {
      for (const [key, bytes] of rows)
        if (key.length === valueFileRowKey(0).length)
          recorded.set(numberOfRowKey(key), decodeNumbers(key, bytes, readFileRow))
    }
    const [[, nextRow] = []] = await database.slice(nextFileKey, rowAfter(nextFileKey), 1)
    table.#next = (nextRow && decodeNumbers(nextFileKey, nextRow, (one) => one.uint48())) ?? 1
    table.#recordedNext = table.#next
    for (const number of new Set([...recorded.keys(), ...sizes.keys()]))
      table.#adopt(number, sizes.get(number), recorded.get(number) ?? null)
    return table
  }

  #adopt(number: number, size: number | undefined, row: FileRow | null): void {
    this.#next = Math.max(this.#next, number + 1)
    // The mover deletes a file without live records before it deletes its row.
    if (row !== null && row.liveBytes > 0 && (size ?? 0) < row.syncedBytes) {
      const state =
        size === undefined ? 'is missing' : `has ${size} of its ${row.syncedBytes} bytes`
      this.loss = `the value file ${valueFileName(number)} ${state}`
    }
    if (size === undefined) this.#changed.add(number)
    else {
      const counts = row ?? { syncedBytes: 0, liveBytes: size }
      this.#files.set(number, { number, size, pendingBytes: 0, isCounted: row !== null, ...counts })
    }
  }

  /** Whether the database has ever had a file. */
  get hasBegun(): boolean {
    return this.#next > 1
  }

  all(): ValueFile[] {
    return [...this.#files.values()]
  }

  get(number: number): ValueFile | undefined {
    return this.#files.get(number)
  }

  /** Whether the record lies within its file. */
  covers({ file, offset, length }: Place): boolean {
    return offset + length <= (this.#files.get(file)?.size ?? 0)
  }

  /** Adds an empty file, with a number that no file has had. */
  add(): ValueFile {
    const empty = { size: 0, syncedBytes: 0, liveBytes: 0, pendingBytes: 0 }
    const file = { number: this.#next++, isCounted: true, ...empty }
    this.#files.set(file.number, file)
    return file
  }

  remove({ number }: ValueFile): void {
    this.#files.delete(number)
    this.#changed.add(number)
  }

  /** Counts a record that the next batch names. */
  noteLive(place: Place): void {
    const file = this.#files.get(place.file)
    if (file === undefined) return
    const syncedBytes = Math.max(file.syncedBytes, place.offset + place.length)
    this.setCounts(file, { syncedBytes, liveBytes: file.liveBytes + place.length })
  }

  /** Counts a record whose row the next batch deletes or replaces. */
  noteDead(place: Place): void {
    const file = this.#files.get(place.file)
    if (!file?.isCounted) return
    file.liveBytes = Math.max(0, file.liveBytes - place.length)
    this.#changed.add(file.number)
  }

  /** Notes that the batch of a record has ended, whether it has named the record or not. */
  noteSettled(place: Place): void {
    const file = this.#files.get(place.file)
    if (file !== undefined) file.pendingBytes -= place.length
  }

  setCounts(file: ValueFile, counts: FileRow): void {
    Object.assign(file, counts)
    file.isCounted = true
    this.#changed.add(file.number)
  }

  /** After a loss, the rows of the files may be as old as any other. */
  doubtAll(): void {
    for (const file of this.#files.values()) {
      Object.assign(file, { isCounted: false, syncedBytes: 0, liveBytes: file.size })
      this.#changed.add(file.number)
    }
  }

  /** Returns the operations that record all changes since the last call. */
  takeOperations(): DatabaseOperation[] {
    const operations = [...this.#changed].map((number): DatabaseOperation => {
      const [key, file] = [valueFileRowKey(number), this.#files.get(number)]
      if (!file?.isCounted) return { type: 'del', key }
      return putOf(key, new ByteWriter(12).varint(file.syncedBytes).varint(file.liveBytes))
    })
    this.#changed.clear()
    if (this.#recordedNext !== this.#next)
      operations.push(putOf(nextFileKey, new ByteWriter(6).uint48(this.#next)))
    this.#recordedNext = this.#next
    return operations
  }
}

function putOf(key: Buffer, content: ByteWriter): DatabaseOperation {
  return { type: 'put', key, value: encodeSealed(key, content.finish()) }
}

function readFileRow(reader: ByteReader): FileRow {
  return { syncedBytes: reader.varint(), liveBytes: reader.varint() }
}

/** Returns null if the row is damaged. */
function decodeNumbers<T>(key: Buffer, bytes: Buffer, read: (reader: ByteReader) => T): T | null {
  return tryDecode(() => read(new ByteReader(decodeSealed(key, bytes))))
}
