import { endianness } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Static, Type } from 'typebox'
import { Compile } from 'typebox/schema'
import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { checkInput, DecodeError } from '../../core/errors.ts'
import { hasTooManyValues } from '../../core/json.ts'
import { keyBytesCeiling, leavesPerPartition, mebi } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import { anyInteger } from '../../core/schema-parts.ts'
import { isoTime } from '../../core/wording.ts'
import { bucketTypes } from '../../storage/rows/stored-bucket.ts'
import { timeMsMax } from '../../storage/versions/timestamp.ts'
import { compress, decompress } from './compression.ts'
import { KeyMismatch } from './encryption.ts'
import {
  type Archive,
  numberOf,
  type PackFile,
  packBytesMax,
  packNamePattern,
  showNumber
} from './pack.ts'

export const backupFormat = 2
const partitionsMax = 4096
/** A summary has room for about 300,000 packs. */
const summaryBytesMax = 20 * mebi
const summaryValuesMax = 2 ** 20
const manifestBytesMax = summaryBytesMax + partitionsMax * leavesPerPartition * 4
export const missingNodesMax = 16
const unpausedMsMax = 20
const pauseMsMax = 3000
/** An id has at most 12 digits. */
export const backupNumberMax = 10 ** 12 - 1

const count = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER })
const time = Type.Integer({ minimum: 0, maximum: timeMsMax })
const word = Type.String({ maxLength: 128 })
const quorum = Type.Union([anyInteger, word, Type.Null()])
const quota = Type.Optional(Type.Union([count, Type.Null()]))
const closed = { additionalProperties: false }

const propertiesSchema = Type.Object(
  {
    type: Type.Enum(bucketTypes),
    ttlSeconds: Type.Union([anyInteger, Type.Null()]),
    r: quorum,
    w: quorum,
    maxKeys: quota,
    maxBytes: quota
  },
  closed
)

const summarySchema = Type.Object({
  format: Type.Literal(backupFormat),
  release: word,
  cluster: Type.Object({ name: word, id: word }, closed),
  startedMs: time,
  finishedMs: time,
  /** Some of the nodes that may hold acknowledged writes which the backup lacks. Empty if the backup is complete. */
  missingNodes: Type.Array(word, { maxItems: missingNodesMax }),
  partitions: Type.Integer({ minimum: 1, maximum: partitionsMax }),
  /** Includes tombstones. */
  rows: count,
  /** The size of the packs that were written for this backup. */
  addedBytes: count,
  /** The buckets that were ever dropped or had properties. A row of an earlier generation counts as absent. */
  buckets: Type.Array(
    Type.Object({
      name: Type.String({ maxLength: keyBytesCeiling }),
      generation: count,
      properties: propertiesSchema
    })
  ),
  packs: Type.Array(
    Type.Object({
      name: Type.String({ pattern: packNamePattern.source }),
      bytes: Type.Integer({ minimum: 1, maximum: packBytesMax })
    })
  )
})
const summaryValidator = Compile(summarySchema)

/** The properties of a bucket. The cluster that restores them checks their values. */
export type SavedProperties = Static<typeof propertiesSchema>

/** A manifest without its map of leaves. */
export type Summary = Static<typeof summarySchema> & { readonly id: string }

/**
 * Describes one backup. It is written last, so a backup without one does not exist.
 *
 *   manifest   in an envelope: length | summary as JSON | for each leaf of each partition: pack 4, little-endian
 */
export interface BackupManifest extends Summary {
  /** For each leaf, 1 + the position of its pack in `packs`; 0 if the leaf is empty. */
  readonly packOfLeaf: Uint32Array
}

/** A manifest that cannot be read. */
export interface Unreadable {
  readonly id: string
  readonly problem: string
  readonly isKeyMismatch: boolean
}

const idPattern = /^\d{6,12}-\d{8}T\d{6}Z$/

/** Builds the id of a backup. Its number orders the backups of a target, whatever the clocks say. */
export function backupId(number: number, startedMs: number): string {
  return `${showNumber(number)}-${isoTime(startedMs).replaceAll(/[-:]|\.\d+/g, '')}`
}

/** Writes a manifest, and returns the size of the file. */
export async function writeBackupManifest(
  { target, envelope }: Archive,
  { id, packOfLeaf, ...summary }: Omit<BackupManifest, 'format'>
): Promise<number> {
  const json = Buffer.from(JSON.stringify({ format: backupFormat, ...summary }))
  const leaves = littleEndian(Buffer.from(packOfLeaf.slice().buffer))
  const content = new ByteWriter().lengthPrefixed(json).bytes(leaves).finish()
  const path = `manifests/${id}` as const
  const sealed = envelope.seal(path, await compress(content), new ByteWriter()).finish()
  await target.write(path, sealed)
  return sealed.length
}

/** The ids of all backups, oldest first. */
export async function listBackupIds({ target }: Archive): Promise<string[]> {
  const names = [...(await target.list('manifests')).keys()]
  return names.filter((name) => idPattern.test(name)).sort((a, b) => numberOf(a) - numberOf(b))
}

export async function readBackupManifest(
  archive: Archive,
  id: string
): Promise<BackupManifest | Unreadable> {
  try {
    const path = `manifests/${id}` as const
    const sealed = await archive.target.read(path, { start: 0, length: manifestBytesMax + 1 })
    checkInput(sealed !== null, 'it has just been deleted')
    checkInput(sealed.length <= manifestBytesMax, 'it is too large')
    const content = await decompress(archive.envelope.open(path, sealed), manifestBytesMax)
    return { ...(await withPause(() => decodeManifest(content))), id }
  } catch (thrown) {
    if (!(thrown instanceof DecodeError)) throw thrown
    const problem = `manifests/${id} cannot be read: ${thrown.message}`
    return { id, problem, isKeyMismatch: thrown instanceof KeyMismatch }
  }
}

/**
 * Runs `work`, and then pauses for longer if it took long. A target full of large manifests must not occupy the event
 * loop.
 */
async function withPause<T>(work: () => T): Promise<T> {
  const startedMs = performance.now()
  try {
    return work()
  } finally {
    const workedMs = performance.now() - startedMs
    if (workedMs > unpausedMsMax) await sleep(Math.min(pauseMsMax, 4 * workedMs))
  }
}

export function bytesOfPacks(packs: readonly PackFile[]): number {
  return sumOf(packs, ({ bytes }) => bytes)
}

function decodeManifest(content: Buffer): Omit<BackupManifest, 'id'> {
  const reader = new ByteReader(content)
  const summary = parseJson(reader.lengthPrefixed())
  checkInput(
    summaryValidator.Check(summary),
    'it is malformed, or was written by a release with another format'
  )
  checkInput(
    new Set(summary.packs.map(({ name }) => name)).size === summary.packs.length,
    'it names a pack twice'
  )
  const leaves = new Uint8Array(reader.bytes(summary.partitions * leavesPerPartition * 4))
  reader.finish()
  littleEndian(Buffer.from(leaves.buffer))
  return { ...summary, packOfLeaf: new Uint32Array(leaves.buffer) }
}

function parseJson(bytes: Buffer): unknown {
  checkInput(
    bytes.length <= summaryBytesMax && !hasTooManyValues(bytes, summaryValuesMax),
    'its summary is too large'
  )
  try {
    return JSON.parse(String(bytes))
  } catch {
    return null
  }
}

/** Converts words between the machine's byte order and little-endian, in place. */
function littleEndian(words: Buffer): Buffer {
  return endianness() === 'LE' ? words : words.swap32()
}
