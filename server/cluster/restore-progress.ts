import type { RestoreProgress } from '../../backup/read/shared-passes.ts'
import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { kibi } from '../../core/limits.ts'
import type { RecordKind } from './table/records.ts'

const rangesMax = 4096

/**
 * How far the latest large restore has come. The record lies with the data and not in the target, which may be read-only.
 */
export const restoreProgressKind: RecordKind<RestoreProgress> = {
  name: 'restore-progress',
  recordsMax: 1,
  valueBytesMax: 40 * kibi,
  encode,
  decode(bytes) {
    const reader = new ByteReader(bytes)
    const [startedMs, savedMs, name] = [reader.varint(), reader.varint(), reader.string()]
    return { startedMs, savedMs, name, cursors: reader.list(() => reader.varint(), rangesMax) }
  },
  merge(a, b) {
    const order = a.startedMs - b.startedMs || a.savedMs - b.savedMs
    return (order || Buffer.compare(encode(a), encode(b))) >= 0 ? a : b
  }
}

function encode({ startedMs, savedMs, name, cursors }: RestoreProgress): Uint8Array {
  const writer = new ByteWriter()
    .varint(startedMs)
    .varint(savedMs)
    .string(name)
    .varint(cursors.length)
  for (const cursor of cursors) writer.varint(cursor)
  return writer.finish()
}
