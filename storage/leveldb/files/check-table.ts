import { type FileHandle, open } from 'node:fs/promises'
import { uncompress } from 'snappyjs'
import { ByteReader, noBytes } from '../../../core/bytes.ts'
import { checkInput, DecodeError } from '../../../core/errors.ts'
import { levelChecksum, rethrowAsCorruption } from './checksum.ts'

/** The place of a block in its table, without its trailer. */
export interface BlockHandle {
  readonly offset: number
  readonly size: number
}

const footerBytes = 48
const magic = Buffer.from('57fb808b247547db', 'hex')
/** compression 1 | checksum 4 */
const trailerBytes = 5
/** Checking this much holds the event loop for less than a millisecond. */
const readBytes = 512 * 1024

/**
 * Verifies the checksum of every block of a table, which LevelDB as used here never does, and returns the blocks. `size`
 * comes from the manifest. LevelDB's doc/table_format.md describes the format.
 *
 * Errors: a corruption if the table is damaged or missing.
 */
export async function checkTable(path: string, size: number) {
  try {
    const file = await open(path)
    return await new TableReader(file, size).check().finally(() => file.close())
  } catch (thrown) {
    rethrowAsCorruption(path, thrown)
  }
}

class TableReader {
  readonly #file: FileHandle
  readonly #size: number
  #buffered = { offset: 0, bytes: noBytes }

  constructor(file: FileHandle, size: number) {
    this.#file = file
    this.#size = size
  }

  async check(): Promise<Record<'data' | 'filter' | 'index', readonly BlockHandle[]>> {
    const footer = await this.#read(this.#size - footerBytes, footerBytes)
    checkInput(footer.subarray(-magic.length).equals(magic), 'it has no footer')
    const handles = new ByteReader(footer)
    const [metaIndex, index] = [readHandle(handles), readHandle(handles)]
    const filter = await this.#handlesIn(metaIndex)
    const data = await this.#handlesIn(index)
    for (const handle of [...data, ...filter]) await this.#block(handle)
    return { data, filter, index: [metaIndex, index] }
  }

  /** Reads a block whose values are handles. Its entries are followed by restart points and their number. */
  async #handlesIn(handle: BlockHandle): Promise<BlockHandle[]> {
    const { bytes, isCompressed } = await this.#block(handle)
    const block = isCompressed ? uncompress(bytes) : bytes
    const restartBytes = 4 * (1 + block.readUInt32LE(block.length - 4))
    const entries = new ByteReader(block.subarray(0, -restartBytes))
    const handles: BlockHandle[] = []
    while (entries.remaining > 0) {
      // shared key length | own key length | value length | own key | value
      entries.varint()
      const keyLength = entries.varint()
      entries.varint()
      entries.bytes(keyLength)
      handles.push(readHandle(entries))
    }
    return handles
  }

  async #block({ offset, size }: BlockHandle) {
    const bytes = await this.#read(offset, size + trailerBytes)
    if (levelChecksum(bytes.subarray(0, size + 1)) !== bytes.readUInt32LE(size + 1))
      throw new DecodeError(`the block at byte ${offset} fails its checksum`)
    return { bytes: bytes.subarray(0, size), isCompressed: bytes[size] !== 0 }
  }

  async #read(offset: number, length: number): Promise<Buffer> {
    checkInput(offset >= 0 && offset + length <= this.#size, 'a block lies outside it')
    const start = offset - this.#buffered.offset
    if (start >= 0 && start + length <= this.#buffered.bytes.length)
      return this.#buffered.bytes.subarray(start, start + length)
    const bytes = Buffer.allocUnsafe(Math.min(Math.max(length, readBytes), this.#size - offset))
    const { bytesRead } = await this.#file.read(bytes, { position: offset })
    checkInput(bytesRead >= bytes.length, 'it is truncated')
    this.#buffered = { offset, bytes }
    return bytes.subarray(0, length)
  }
}

function readHandle(reader: ByteReader): BlockHandle {
  return { offset: reader.varint(), size: reader.varint() }
}
