import { zstdCompressSync, zstdDecompressSync } from 'node:zlib'
import { noBytes } from '../../../core/bytes.ts'
import type { Timers } from '../../../core/ports.ts'
import type { Files, NewFile } from '../../../storage/values/files.ts'
import { bodyOf, headOfOwn, placeIn } from '../../../storage/values/record.ts'
import type { SeededRandom } from './seeded-random.ts'

export interface SimFilesOptions {
  /** Returns the durable image of the disk, which holds the files beside the rows. */
  readonly image: () => Map<string, Buffer>
  /** The faults that the files share with the rows. */
  readonly disk: Readonly<Record<'isFull' | 'failsReads', boolean>> &
    Readonly<Record<'stallMs' | 'readStallMs', number>>
  readonly random: SeededRandom
  readonly writeMs: { readonly min: number; readonly max: number }
  readonly readMsMax: number
}

/** A file with changes that a crash may undo. */
interface Unsynced {
  bytes: Buffer
  syncedBytes: number
  isNamed: boolean
}

const idPrefix = '\xff'
const blockBytes = 512
const idOf = (number: number) => `${idPrefix}${number}`

export function isFileId(id: string): boolean {
  return id.startsWith(idPrefix)
}

/**
 * The value files of a simulated disk. A crash keeps what was synced, and a random part of the other blocks and of the changes of
 * the directory. Files can also be cut, lose bits and vanish, and they fail with the disk's rows.
 */
export class SimFiles {
  /** A few values fill a file, so that short lives seal and move many. */
  fileBytes = 16 * 1024
  /** Appends fail once the files have this size together. */
  capacityBytes = Infinity
  /** Reads take up to this much longer, and see the file as it is at their end. */
  slowReadMs = 0
  /** Called before a file is created. */
  onCreate: (number: number) => void = () => {}
  readonly #options: SimFilesOptions
  readonly #unsynced = new Map<number, Unsynced>()
  /** The files that are removed, but still in the image. */
  readonly #removed = new Set<number>()
  #session = 0

  constructor(options: SimFilesOptions) {
    this.#options = options
  }

  /** The sizes of the files that a process sees. */
  get sizes(): Map<number, number> {
    const stored = [...this.#options.image().keys()]
      .filter(isFileId)
      .map((id) => Number(id.slice(1)))
    const numbers = new Set([...stored, ...this.#unsynced.keys()]).difference(this.#removed)
    const sorted = [...numbers].sort((a, b) => a - b)
    return new Map(sorted.map((number) => [number, this.#visible(number).length]))
  }

  get usedBytes(): number {
    return this.sizes.values().reduce((sum, size) => sum + size, 0)
  }

  /** Opens the files for one process. Its calls wait on its timers, and never end after a crash. */
  open(timers: Timers): Files {
    const session = ++this.#session
    const { random, writeMs, readMsMax, disk } = this.#options
    const after = <T>(delayMs: number, work: () => T) =>
      new Promise<void>((resolve) => {
        timers.set(() => session === this.#session && resolve(), delayMs)
      }).then(work)
    const sync = (work: () => void) =>
      after(random.between(writeMs.min, writeMs.max) + disk.stallMs, work)
    const soon = <T>(work: () => T) => after(random.between(0, writeMs.min / 4), work)
    return {
      fileBytes: this.fileBytes,
      list: async () => this.sizes,
      create: (number) => soon(() => this.#create(number, soon, sync)),
      syncNames: () => sync(() => this.#syncNames()),
      read: (number, offset, into) =>
        after(random.between(0, readMsMax + this.slowReadMs) + disk.readStallMs, () => {
          if (disk.failsReads) throw new Error('EIO: i/o error, read')
          return into.subarray(0, this.#visible(number).subarray(offset).copy(into))
        }),
      remove: (number) => soon(() => void this.#removed.add(number)),
      // The values of a life all compress, so half of them are stored as if they did not.
      compress: (value) => soon(() => (random.chance(0.5) ? zstdCompressSync(value) : value)),
      expand: async (bytes, size) => zstdDecompressSync(bytes, { maxOutputLength: size }),
      close: async () => this.#syncNames()
    }
  }

  /** Cuts the power. */
  crash(): void {
    const { random, image } = this.#options
    for (const [number, { bytes, syncedBytes, isNamed }] of this.#unsynced) {
      if (!isNamed && random.chance(0.5)) continue
      const kept = Buffer.from(
        bytes.subarray(0, syncedBytes + random.int(bytes.length - syncedBytes + 1))
      )
      for (let at = syncedBytes; at < kept.length; at += blockBytes - (at % blockBytes))
        if (random.chance(0.2))
          kept.fill(0, at, Math.min(kept.length, at + blockBytes - (at % blockBytes)))
      image().set(idOf(number), kept)
    }
    for (const number of this.#removed) if (random.chance(0.5)) image().delete(idOf(number))
    this.forget()
  }

  /** Drops all that is not in the image, as when the disk is replaced. */
  forget(): void {
    this.#session++
    this.#unsynced.clear()
    this.#removed.clear()
  }

  flip(number: number, at: number): void {
    this.#change(number, (bytes) => {
      const flipped = Buffer.from(bytes)
      if (at < bytes.length) flipped[at] = (bytes[at] ?? 0) ^ (1 << this.#options.random.int(8))
      return flipped
    })
  }

  /** Shortens a file, or with null deletes it. A process that has it open goes on to write behind a hole. */
  cut(number: number, size: number | null): void {
    const open = this.#unsynced.get(number)
    if (size === null) {
      this.#options.image().delete(idOf(number))
      this.#unsynced.delete(number)
    } else if (open === undefined) this.#change(number, (bytes) => bytes.subarray(0, size))
    else this.#change(number, (bytes) => Buffer.concat([bytes.subarray(0, size)], bytes.length))
  }

  /** Returns what the row of a large value would hold without files, in no time. It is empty if the record is damaged. */
  resolve(key: Buffer, row: Buffer | undefined, view: 'visible' | 'durable'): Buffer | undefined {
    const place = placeIn(key, row)
    if (place === null) return row
    const isDurable = view === 'durable' && !this.#removed.has(place.file)
    const file = isDurable ? this.#options.image().get(idOf(place.file)) : this.#visible(place.file)
    const record = (file ?? noBytes).subarray(place.offset, place.offset + place.length)
    const head = headOfOwn(key, record)
    if (head === null) return noBytes
    const body = bodyOf(record, head)
    if (head.expandedSize === 0) return body
    try {
      return zstdDecompressSync(body)
    } catch {
      return noBytes
    }
  }

  #visible(number: number): Buffer {
    if (this.#removed.has(number)) return noBytes
    return this.#unsynced.get(number)?.bytes ?? this.#options.image().get(idOf(number)) ?? noBytes
  }

  #change(number: number, change: (bytes: Buffer) => Buffer): void {
    const [open, stored] = [this.#unsynced.get(number), this.#options.image().get(idOf(number))]
    if (open !== undefined) open.bytes = change(open.bytes)
    if (stored !== undefined) this.#options.image().set(idOf(number), change(stored))
  }

  #create(
    number: number,
    soon: (work: () => void) => Promise<void>,
    sync: (work: () => void) => Promise<void>
  ): NewFile {
    this.onCreate(number)
    if (this.sizes.has(number)) throw new Error('EEXIST: file already exists')
    const file: Unsynced = { bytes: noBytes, syncedBytes: 0, isNamed: false }
    this.#unsynced.set(number, file)
    return {
      append: (parts) =>
        soon(() => {
          const added = Buffer.concat(parts)
          const room = this.#options.disk.isFull ? 0 : this.capacityBytes - this.usedBytes
          file.bytes = Buffer.concat([file.bytes, added.subarray(0, Math.max(0, room))])
          if (added.length > room) throw new Error('ENOSPC: no space left on device, write')
        }),
      sync: () => {
        const { length } = file.bytes
        return sync(() => {
          file.syncedBytes = Math.max(file.syncedBytes, length)
          this.#store(number)
        })
      },
      close: async () => {
        if (file.isNamed && file.syncedBytes === file.bytes.length) this.#unsynced.delete(number)
      }
    }
  }

  #syncNames(): void {
    for (const [number, file] of this.#unsynced) {
      file.isNamed = true
      this.#store(number)
    }
    for (const number of this.#removed) {
      this.#options.image().delete(idOf(number))
      this.#unsynced.delete(number)
    }
    this.#removed.clear()
  }

  #store(number: number): void {
    const file = this.#unsynced.get(number)
    if (file?.isNamed)
      this.#options.image().set(idOf(number), file.bytes.subarray(0, file.syncedBytes))
  }
}
