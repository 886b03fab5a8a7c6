import type { LeaseRecord } from '../../backup/read/restore-lease.ts'
import type { RestoreProgress } from '../../backup/read/shared-passes.ts'
import { unfinishedRestoresMax } from '../../backup/read/unfinished-restores.ts'
import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { checkInput } from '../../core/errors.ts'
import { kibi, metadataMembersMax } from '../../core/limits.ts'
import { isMemberId } from '../../ring/member.ts'
import type { RecordKind } from './table/records.ts'

const rangesMax = 4096

export interface RestoreRecord extends RestoreProgress {
  /** The record is of directory format 12 or earlier. It keeps its bytes until it is replaced, because nodes compare records by them. */
  readonly isPacked: boolean
}

/**
 * How far the latest restore has come. The record lies with the data and not in the target, which may be read-only.
 */
export const restoreProgressKind: RecordKind<RestoreRecord> = {
  name: 'restore-progress',
  recordsMax: 1,
  valueBytesMax: 40 * kibi,
  encode,
  decode(bytes) {
    const reader = new ByteReader(bytes)
    const [startedMs, savedMs, name] = [reader.varint(), reader.varint(), reader.string()]
    const cursors = reader.list(() => reader.varint(), rangesMax)
    // A record of directory format 11 does not count its keys, and is never resumed.
    const keys = reader.remaining > 0 ? reader.varint() : 0
    const common = { startedMs, savedMs, cursors, keys }
    if (reader.remaining === 0) return { ...common, ...unpack(name), isPacked: true }
    const unfinished = reader.list(
      () => ({
        backup: reader.string(),
        bucket: reader.string(),
        source: reader.string(),
        part: reader.string(),
        sinceMs: reader.varint()
      }),
      unfinishedRestoresMax
    )
    return { ...common, name, unfinished, isPacked: false }
  },
  merge(a, b) {
    const order = a.startedMs - b.startedMs || a.savedMs - b.savedMs
    return (order || Buffer.compare(encode(a), encode(b))) >= 0 ? a : b
  }
}

function encode(record: RestoreRecord): Uint8Array {
  const { startedMs, savedMs, name, cursors, keys, unfinished, isPacked } = record
  const writer = new ByteWriter()
    .varint(startedMs)
    .varint(savedMs)
    .string(isPacked ? pack(record) : name)
    .varint(cursors.length)
  for (const cursor of cursors) writer.varint(cursor)
  writer.varint(keys)
  if (isPacked) return writer.finish()
  writer.varint(unfinished.length)
  for (const { backup, bucket, source, part, sinceMs } of unfinished)
    writer.string(backup).string(bucket).string(source).string(part).varint(sinceMs)
  return writer.finish()
}

/** Returns the name that `unpack` has read. */
function pack({ name, unfinished }: RestoreProgress): string {
  const texts = unfinished.map((one) => [one.backup, one.bucket, one.source, one.part, one.sinceMs])
  return [name, ...texts.map((fields) => fields.join('/'))].join(' ')
}

/** Migrates a record of directory format 12, in which the unfinished restores follow the name in its string. */
function unpack(packed: string): Pick<RestoreProgress, 'name' | 'unfinished'> {
  const [name = '', ...texts] = packed.split(' ')
  checkInput(texts.length <= unfinishedRestoresMax, 'too many restores are unfinished')
  const unfinished = texts.map((text) => {
    checkInput(
      /^[\w-]+(\/\w*){3}\/(0|[1-9]\d{0,14})$/.test(text),
      'an unfinished restore is malformed'
    )
    const [backup = '', bucket = '', source = '', part = '', sinceMs] = text.split('/')
    return { backup, bucket, source, part, sinceMs: Number(sinceMs) }
  })
  return { name, unfinished }
}

/** Each node's claim to the lease of restores, under the node's id. */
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
