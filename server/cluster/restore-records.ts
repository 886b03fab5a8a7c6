import type { LeaseRecord } from '../../backup/read/restore-lease.ts'
import type { RestoreProgress } from '../../backup/read/shared-passes.ts'
import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { checkInput } from '../../core/errors.ts'
import { kibi, metadataMembersMax } from '../../core/limits.ts'
import { isMemberId } from '../../ring/member.ts'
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
    const cursors = reader.list(() => reader.varint(), rangesMax)
    return {
      startedMs,
      savedMs,
      name,
      cursors,
      keys: reader.remaining > 0 ? reader.varint() : null
    }
  },
  merge(a, b) {
    const order = a.startedMs - b.startedMs || a.savedMs - b.savedMs
    return (order || Buffer.compare(encode(a), encode(b))) >= 0 ? a : b
  }
}

function encode({ startedMs, savedMs, name, cursors, keys }: RestoreProgress): Uint8Array {
  const writer = new ByteWriter()
    .varint(startedMs)
    .varint(savedMs)
    .string(name)
    .varint(cursors.length)
  for (const cursor of cursors) writer.varint(cursor)
  if (keys !== null) writer.varint(keys)
  return writer.finish()
}

/** Each node's claim to the lease of restores, under the node's id. It is written only from `restoreLeaseLevel` on. */
export const restoreLeaseKind: RecordKind<LeaseRecord> = {
  name: 'restore-lease',
  recordsMax: metadataMembersMax,
  encode: ({ version, isClaimed, renewedMs }) =>
    new ByteWriter().varint(version).uint8(Number(isClaimed)).varint(renewedMs).finish(),
  decode(bytes, key) {
    checkInput(isMemberId(key), 'the lease of a restore names no node')
    const reader = new ByteReader(bytes)
    return { version: reader.varint(), isClaimed: reader.uint8() > 0, renewedMs: reader.varint() }
  },
  // Another node releases an expired claim with the next version. A new claim with that version must win.
  merge: (a, b) =>
    (a.version - b.version ||
      Number(a.isClaimed) - Number(b.isClaimed) ||
      a.renewedMs - b.renewedMs) >= 0
      ? a
      : b
}
