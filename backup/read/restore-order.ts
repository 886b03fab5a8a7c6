import { type Static, Type } from 'typebox'
import { Compile } from 'typebox/schema'
import { checkInput } from '../../core/errors.ts'
import { parseJson, summarySchema } from '../format/manifest.ts'
import type { ArchiveAccess } from '../open-archive.ts'

const text = Type.Optional(Type.String())
const flag = Type.Optional(Type.Boolean())

const requestSchema = Type.Object({
  /** The id or the number of the backup. Default: the newest. */
  backup: text,
  /** Restores only this bucket. */
  bucket: text,
  /** Restores only this key of `bucket`. */
  onlyKey: text,
  /** Restores only the keys with this prefix. */
  prefix: text,
  /** Writes the keys of `bucket` to this bucket instead. */
  into: text,
  /** Skips the keys that have a value. */
  ifAbsent: flag,
  /** Makes the checks and the reads of a restore, and writes nothing. */
  dryRun: flag,
  /** Skips what is damaged or exceeds the limits, and restores the rest. */
  skipDamaged: flag,
  /** Restores a backup that may lack acknowledged writes. */
  allowIncomplete: flag,
  /** Restores buckets in which the backup may hold only a part of an atomic write. */
  allowTorn: flag,
  /** Gives the saved properties also to buckets that are in use. */
  properties: flag,
  /** Does not skip what an interrupted restore has finished. */
  startAfresh: flag,
  /** Also restores the values that have expired, with this time to live from now on; 0 for none. */
  reviveSeconds: Type.Optional(Type.Integer({ minimum: 0 }))
})

const s3Schema = Type.Object({
  accessKeyId: text,
  secretAccessKey: text,
  sessionToken: text,
  region: text,
  endpoint: text,
  pathStyle: flag,
  caBundle: text
})

const orderSchema = Type.Object({
  job: Type.String(),
  access: Type.Object({ target: Type.String(), key: text, s3: Type.Optional(s3Schema) }),
  backup: Type.String(),
  /** See `fingerprintOf`. The same path may lead to other backups on another machine. */
  fingerprint: Type.String(),
  request: requestSchema,
  /** Values that have expired by this time are left out or revived. */
  startedMs: Type.Number({ minimum: 0 }),
  /** The number of equal token ranges. */
  ranges: Type.Integer({ minimum: 1 }),
  /** Null in the first pass, which writes nothing. */
  writes: Type.Union([
    Type.Object({
      /** The buckets as they are while their keys are written. Those that have only the defaults are left out. */
      buckets: summarySchema.properties.buckets,
      /** Whether an earlier restore into this cluster is unfinished. */
      isRepeat: Type.Boolean(),
      /** Whether a document may be written only after a read of all its replicas. */
      needsAllReplicas: Type.Boolean(),
      comparesTrees: Type.Boolean()
    }),
    Type.Null()
  ])
})
const orderValidator = Compile(orderSchema)

/** What the operator may choose for a restore. Each flag is off by default. */
export type RestoreRequest = Readonly<Static<typeof requestSchema>>

/** What all slices of one pass share. It travels as JSON, so its fields are part of the peer protocol. */
export type RestoreOrder = Omit<Static<typeof orderSchema>, 'access'> & { access: ArchiveAccess }

/** Reads the order of a peer. Errors: DecodeError. */
export function parseRestoreOrder(json: Buffer): RestoreOrder {
  const order = parseJson(json)
  checkInput(orderValidator.Check(order), 'the order of the restore is malformed')
  return order
}
