import { create, toBinary } from '@bufbuild/protobuf'
import { checkInput } from '../../core/errors.ts'
import { metadataMembersMax } from '../../core/limits.ts'
import { decodeMessage, type Plain } from '../../core/protobuf.ts'
import { type BackupTime, BackupTimeSchema } from '../../proto/gen/anneal/peer/v1/records_pb.ts'
import { isMemberId } from '../../ring/member.ts'
import type { RecordKind } from './table/records.ts'

/**
 * When a node began its last complete backup, under the key `latest/NODE` or `scheduled/NODE`.
 *
 * Each node has its own records, and the greater version wins. If the later time won, one backup under a wrong clock
 * would hide all backups after it.
 */
export const backupTimeKind: RecordKind<Plain<BackupTime>> = {
  name: 'backup-time',
  recordsMax: 2 * metadataMembersMax,
  encode: (time) => toBinary(BackupTimeSchema, create(BackupTimeSchema, time)),
  decode(bytes, key) {
    const { version, startedMs } = decodeMessage(BackupTimeSchema, bytes)
    const node = /^(?:latest|scheduled)\/(.*)$/.exec(key)?.[1] ?? ''
    checkInput(
      isMemberId(node) && Number.isSafeInteger(startedMs),
      'the time of a backup is malformed'
    )
    return { version, startedMs }
  },
  merge: (a, b) => ((a.version - b.version || a.startedMs - b.startedMs) >= 0 ? a : b)
}
