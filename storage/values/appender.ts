import { totalLength } from '../../core/bytes.ts'
import { kibi } from '../../core/limits.ts'
import type { Place } from '../rows/database.ts'
import type { FileTable, ValueFile } from './file-table.ts'
import type { Files, NewFile } from './files.ts'

/** Records wait for their batch until they have this size together. A write costs as much CPU time as a copy of 100 KB. */
const gatheredBytesMax = 512 * kibi

/**
 * Appends records to the open file, and begins a new file when that is full. Each start begins a new one too, so no file is ever
 * cut or overwritten. After a failure nothing more is written, and `written` and `synced` reject.
 */
export class Appender {
  /** The file that takes the next record. All others are *sealed*. */
  open: ValueFile | null = null
  readonly #files: Files
  readonly #table: FileTable
  /** The end of the latest step of the disk. The steps run one after another. */
  #last: Promise<void> = Promise.resolve()
  /** The file that the running step writes to. It lags behind `open`. */
  #handle: NewFile | null = null
  /** The records of a write that has not begun. */
  #gathered: Buffer[] = []
  #gatheredBytes = 0

  constructor(files: Files, table: FileTable) {
    this.#files = files
    this.#table = table
  }

  /** Adds a record. Its parts must not change before `written` has resolved. */
  append(parts: readonly Buffer[]): Place {
    const length = totalLength(parts)
    if (this.open !== null && this.open.size + length > this.#files.fileBytes) this.seal()
    this.open ??= this.#create()
    this.#gathered.push(...parts)
    this.#gatheredBytes += length
    if (this.#gatheredBytes >= gatheredBytesMax) this.#writeGathered()
    const place = { file: this.open.number, offset: this.open.size, length }
    this.open.size += length
    this.open.pendingBytes += length
    return place
  }

  seal(): void {
    this.open = null
    this.#writeGathered()
    this.#addStep(async () => {
      await this.#handle?.sync()
      await this.#closeHandle()
    })
  }

  /** Resolves when all records so far are in their files. */
  written(): Promise<void> {
    this.#writeGathered()
    return this.#last
  }

  /** Resolves when all records so far are durable. Later ones are written meanwhile. */
  synced(): Promise<void> {
    return this.written().then(() => this.#handle?.sync())
  }

  async close(): Promise<void> {
    // A value that is still being compressed must not begin a file.
    this.#addStep(() => Promise.reject(new Error('the value files are closed')))
    await this.#last.catch(() => {})
    await this.#closeHandle()
  }

  #create(): ValueFile {
    const file = this.#table.add()
    this.#addStep(async () => {
      this.#handle = await this.#files.create(file.number)
      await this.#files.syncNames()
    })
    return file
  }

  #writeGathered(): void {
    const parts = this.#gathered.splice(0)
    this.#gatheredBytes = 0
    if (parts.length > 0) this.#addStep(async () => this.#handle?.append(parts))
  }

  async #closeHandle(): Promise<void> {
    const handle = this.#handle
    this.#handle = null
    await handle?.close()
  }

  #addStep(step: () => Promise<void>): void {
    this.#last = this.#last.then(step)
    // The next batch reports a failure.
    this.#last.catch(() => {})
  }
}
