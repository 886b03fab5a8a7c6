import { Type } from 'typebox'
import { keepWords } from '../../../backup/create/retention-rule.ts'
import {
  anyBoolean,
  anyText,
  count,
  dateTime,
  nullable,
  optionalFields,
  text,
  yesOrNo
} from '../../../core/schema-parts.ts'
import { ttlSecondsMax } from '../../cluster/buckets/bucket-record.ts'

/**
 * The fields that give access to a target. The secrets have no pattern, because a validation error would quote them.
 */
const access = {
  target: text('An absolute path on the node, or s3://bucket/prefix. Default: backup.target'),
  key: text('The encryption key. Default: backup.key, or no encryption'),
  s3: Type.Object(
    {
      accessKeyId: anyText,
      secretAccessKey: anyText,
      sessionToken: Type.Optional(anyText),
      region: Type.Optional(anyText),
      endpoint: Type.Optional(anyText),
      pathStyle: Type.Optional(
        yesOrNo('Whether the bucket is named in the path. Default: with an endpoint')
      ),
      caBundle: Type.Optional(
        text("The authorities to trust, as PEM text. Default: the node's AWS_CA_BUNDLE")
      )
    },
    {
      title: 'S3Access',
      additionalProperties: false,
      description: "Default: the node's AWS_* variables"
    }
  )
}
const job = { ...access, maxBytesPerSecond: Type.Integer({ minimum: 1024, maximum: 2 ** 40 }) }

const unencrypted = yesOrNo('Read backups that were made without a key, although there is one')

export const listBody = optionalFields({ ...access, unencrypted })

export const createBody = optionalFields({
  ...job,
  keep: text(`The backups to keep: ${keepWords}. Default: all`),
  unencrypted: yesOrNo('Write a plain backup, although the cluster encrypts its backups'),
  full: yesOrNo('Use no pack of an earlier backup'),
  verify: yesOrNo('Read the new files back before the backup counts and older ones are deleted'),
  allowIncomplete: yesOrNo(
    'If nodes that it needs cannot be read, save the rest as an incomplete backup. The job still fails'
  ),
  startAfresh: yesOrNo('Accept a target from which the earlier backups have vanished')
})

export const verifyBody = optionalFields({
  ...job,
  unencrypted,
  backup: text('An id or a number. Default: all')
})

export const restoreBody = optionalFields({
  ...job,
  unencrypted,
  backup: text('An id or a number. Default: the newest'),
  bucket: text('Restore only this bucket'),
  key: text('Restore only this key. Needs bucket'),
  encryptionKey: text('The encryption key. If it is empty or absent: backup.key, or no encryption'),
  prefix: text('Restore only the keys with this prefix'),
  into: text('Write to this bucket instead. Needs bucket'),
  ifAbsent: yesOrNo('Skip the keys that already have a value'),
  dryRun: yesOrNo('Check and count, but write nothing'),
  skipDamaged: yesOrNo('Skip what is damaged or exceeds the limits, and restore the rest'),
  allowIncomplete: yesOrNo('Restore a backup that may lack acknowledged writes'),
  allowTorn: yesOrNo('Restore a backup that may hold only a part of an atomic write'),
  properties: yesOrNo('Also restore the properties of buckets that are in use'),
  startAfresh: yesOrNo('Do not skip what an interrupted restore has finished'),
  reviveSeconds: Type.Integer({
    minimum: 0,
    maximum: ttlSecondsMax,
    description: 'Also restore expired values, with this time to live; 0 for none'
  })
})

export const jobSchema = Type.Object(
  {
    id: anyText,
    action: Type.Enum(['create', 'verify', 'restore']),
    state: Type.Enum(['running', 'done', 'failed', 'cancelled']),
    phase: Type.Enum(['waiting', 'copying', 'cleaning', 'checking', 'restoring']),
    target: anyText,
    backup: nullable(text('The id of the backup')),
    reason: nullable(text('Why the job waits or has failed')),
    startedAt: dateTime,
    finishedAt: nullable(dateTime),
    progress: Type.Number({ description: 'The completed fraction of the phase' }),
    etaSeconds: nullable(count('The time left in the phase')),
    rows: count('Rows in the backup, including tombstones'),
    rowsSent: count('create: rows that the target did not have'),
    bytes: count('Bytes written to the target, or read from it'),
    keys: count(
      'verify: keys with a value. restore: keys that match the request, and are left to do'
    ),
    restored: count('restore: keys written, or that a dry run would write'),
    skipped: count(
      'restore: keys that had a value, expired meanwhile, or were written by the interrupted run'
    ),
    failed: count('restore: keys that exceed a limit of this cluster'),
    expired: count('restore: matching values that have expired. Only reviveSeconds restores them'),
    removed: Type.Array(text('create: a backup that retention deleted')),
    problems: Type.Array(text('A damaged or missing file, or a refused key. At most 100')),
    notes: Type.Array(text('Something else that the operator should know. At most 100'))
  },
  { title: 'BackupJob' }
)

export const listSchema = Type.Object({
  target: anyText,
  encrypted: anyBoolean,
  backups: Type.Array(
    Type.Object({
      id: anyText,
      startedAt: dateTime,
      finishedAt: dateTime,
      cluster: text('The name of the cluster'),
      clusterId: anyText,
      release: anyText,
      rows: count('Includes tombstones'),
      bytes: count('The size of all its packs'),
      addedBytes: count('The size of the packs that were written for it'),
      complete: yesOrNo('False if it may lack acknowledged writes'),
      missingNodes: Type.Array(text('A node that may hold such writes. At most 16')),
      badPacks: Type.Array(text('A pack that is missing or known to be damaged. At most 20'))
    }),
    { description: 'Oldest first' }
  ),
  problems: Type.Array(text('A manifest that cannot be read'))
})
