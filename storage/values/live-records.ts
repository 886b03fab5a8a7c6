/** Finds the records of a file that rows name. Only the rows decide that, never a count or the file itself (rules 5 and 7). */

import { noBytes } from '../../core/bytes.ts'
import { kibi } from '../../core/limits.ts'
import { throwIfTransient } from '../rows/damage.ts'
import { type Place, slicesOf } from '../rows/database.ts'
import { objectsRange, valuesOfRange } from '../rows/keys.ts'
import type { ValueFile } from './file-table.ts'
import { decodeHead, headOfOwn, isSamePlace, placeIn } from './record.ts'
import type { ValueFiles } from './value-files.ts'

export interface LiveRecord {
  readonly key: Buffer
  readonly place: Place
  /** Null if the record is damaged or unreadable. The bytes are valid until the next records are asked for. */
  readonly bytes: Buffer | null
}

/** A file is read in this many steps. Each waits several times for the event loop, so small ones would fall behind the clients. */
const stepsPerFile = 8
/** This holds the head with the longest key. */
const stepBytesMin = 64 * kibi
/** The rows of one step are looked up together. */
const recordsPerStepMax = 512

/** Yields the live records of a sealed file in steps, which may be empty. Rejects if rows are unreadable. */
export async function* liveRecords(
  values: ValueFiles,
  file: ValueFile
): AsyncGenerator<readonly LiveRecord[]> {
  const stepBytes = Math.max(stepBytesMin, Math.ceil(values.files.fileBytes / stepsPerFile))
  let buffer = Buffer.allocUnsafeSlow(Math.min(stepBytes, file.size))
  for (let offset = 0; offset < file.size;) {
    const bytes = await values.files.read(file.number, offset, buffer).catch(asUnreadable)
    const records = wholeRecordsIn(bytes, file.number, offset)
    const last = records.at(-1)?.place
    if (last !== undefined) {
      const rows = await values.rows.getMany(records.map(({ key }) => key))
      yield records.filter(({ key, place }, i) => isSamePlace(placeIn(key, rows[i]), place))
      offset = last.offset + last.length
      continue
    }
    const length = decodeHead(bytes)?.length ?? 0
    if (length > buffer.length && offset + length <= file.size) {
      buffer = Buffer.allocUnsafeSlow(length)
      continue
    }
    // A crash may have torn the end that no batch has named.
    if (!file.isCounted || offset < file.syncedBytes) yield* namedByRows(values, file, offset)
    return
  }
}

function wholeRecordsIn(bytes: Buffer, file: number, start: number): LiveRecord[] {
  const records: LiveRecord[] = []
  for (let at = 0; records.length < recordsPerStepMax;) {
    const head = decodeHead(bytes.subarray(at))
    if (head === null || at + head.length > bytes.length) break
    const place = { file, offset: start + at, length: head.length }
    records.push({ key: Buffer.from(head.key), place, bytes: bytes.subarray(at, at + head.length) })
    at += head.length
  }
  return records
}

/** Behind a damaged head, nothing tells where the next record begins. So this searches the rows of all large values. */
async function* namedByRows(
  values: ValueFiles,
  { number }: ValueFile,
  offset: number
): AsyncGenerator<readonly LiveRecord[]> {
  for await (const rows of slicesOf(values.rows, valuesOfRange(objectsRange))) {
    for (const [key, row] of rows) {
      const place = placeIn(key, row)
      if (place?.file !== number || place.offset < offset) continue
      const bytes = await values.read(place).catch(asUnreadable)
      yield [{ key, place, bytes: headOfOwn(key, bytes) === null ? null : bytes }]
    }
    yield []
  }
}

function asUnreadable(thrown: unknown): Buffer {
  throwIfTransient(thrown)
  return noBytes
}
