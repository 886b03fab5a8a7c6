import type { LeaseRecord } from '../../backup/read/restore-lease.ts'
import type { RestoreProgress } from '../../backup/read/shared-passes.ts'
import {
  type UnfinishedRestore,
  unfinishedRestoresMax
} from '../../backup/read/unfinished-restores.ts'
import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { checkInput } from '../../core/errors.ts'
import { kibi, metadataMembersMax } from '../../core/limits.ts'
import { isMemberId } from '../../ring/member.ts'
import type { RecordKind } from './table/records.ts'

const rangesMax = 4096

/**
 * How far the latest restore has come. The record lies with the data and not in the target, which may be read-only.
 */
export const restoreProgressKind: RecordKind<RestoreProgress> = {
  name: 'restore-progress',
  recordsMax: 1,
  valueBytesMax: 40 * kibi,
  encode,
  decode(bytes) {
    const reader = new ByteReader(bytes)
    const [startedMs, savedMs] = [reader.varint(), reader.varint()]
    const [name = '', ...unfinished] = reader.string().split(' ')
    checkInput(unfinished.length <= unfinishedRestoresMax, 'too many restores are unfinished')
    const cursors = reader.list(() => reader.varint(), rangesMax)
    return {
      startedMs,
      savedMs,
      name,
      cursors,
      keys: reader.remaining > 0 ? reader.varint() : null,
      unfinished: unfinished.map(parseUnfinished)
    }
  },
  merge(a, b) {
    const order = a.startedMs - b.startedMs || a.savedMs - b.savedMs
    return (order || Buffer.compare(encode(a), encode(b))) >= 0 ? a : b
  }
}

/** The unfinished restores follow the name in its string. Release 0.7.0 passes that on unchanged, but it would drop a new field. */
function encode(progress: RestoreProgress): Uint8Array {
  const { startedMs, savedMs, name, cursors, keys, unfinished } = progress
  const texts = unfinished.map((one) => [one.backup, one.bucket, one.source, one.part, one.sinceMs])
  const writer = new ByteWriter()
    .varint(startedMs)
    .varint(savedMs)
    .string([name, ...texts.map((fields) => fields.join('/'))].join(' '))
    .varint(cursors.length)
  for (const cursor of cursors) writer.varint(cursor)
  if (keys !== null) writer.varint(keys)
  return writer.finish()
}

function parseUnfinished(text: string): UnfinishedRestore {
  checkInput(
    /^[\w-]+(\/\w*){3}\/(0|[1-9]\d{0,14})$/.test(text),
    'an unfinished restore is malformed'
  )
  const [backup = '', bucket = '', source = '', part = '', sinceMs] = text.split('/')
  return { backup, bucket, source, part, sinceMs: Number(sinceMs) }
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
