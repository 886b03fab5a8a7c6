import { endianness } from 'node:os'
import { type Static, Type } from 'typebox'
import { Compile } from 'typebox/schema'
import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { checkInput, DecodeError } from '../../core/errors.ts'
import { hasTooManyValues } from '../../core/json.ts'
import { keyBytesCeiling, leavesPerPartition, mebi } from '../../core/limits.ts'
import { sumOf } from '../../core/lists.ts'
import { anyInteger } from '../../core/schema-parts.ts'
import { pause } from '../../core/waiting.ts'
import { isoTime } from '../../core/wording.ts'
import { bucketTypes } from '../../storage/rows/stored-bucket.ts'
import { timeMsMax } from '../../storage/versions/timestamp.ts'
import { ArchivedFile } from '../target/target.ts'
import { type Archive, numberOf, showNumber } from './archive.ts'
import { compress, decompress } from './compression.ts'
import { KeyMismatch } from './encryption.ts'
import { type PackFile, packBytesMax, packNamePattern } from './pack.ts'

/** The version of the format of manifests and packs, and of the objects in them. Format 3 has objects with receipts, and format 4 with intents. */
export const backupFormat = 4
/** The format of releases 0.3.0 and 0.4.0. This release reads all formats from this one on. */
const oldestFormat = 2
const partitionsMax = 4096
/** A summary has room for about 300,000 packs. */
const summaryBytesMax = 20 * mebi
const summaryValuesMax = 2 ** 20
/** The size of one partition's part of `packOfLeaf`. */
const partitionBytes = leavesPerPartition * Uint32Array.BYTES_PER_ELEMENT
const manifestBytesMax = summaryBytesMax + partitionsMax * partitionBytes
/** The most missing nodes that a manifest names. */
export const missingNodesMax = 16
/** The entry of `packOfLeaf` for an empty leaf. */
export const noPack = 0
/** A decoding that takes longer is followed by a pause of `pausePerWork` times its duration. */
const unpausedMsMax = 20
const pausePerWork = 4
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

export const summarySchema = Type.Object({
  format: Type.Integer({ minimum: oldestFormat, maximum: backupFormat }),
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
  /** The buckets of which the backup may hold a part of an atomic write. Releases up to 0.5.0 do not write it, and ignore it. */
  tornBuckets: Type.Optional(Type.Array(Type.String({ maxLength: keyBytesCeiling }))),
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
 * The file is compressed and sealed in an envelope. It holds the length of the summary, the summary as JSON, and then
 * `packOfLeaf`, with four bytes in little-endian order for each leaf of each partition.
 */
export interface BackupManifest extends Summary {
  /** For each leaf, the number of its pack in `packs`, counted from 1, or `noPack`. */
  readonly packOfLeaf: Uint32Array
}

/** A manifest that cannot be read. */
export interface Unreadable {
  readonly id: string
  readonly problem: string
  /** Whether the manifest was written with another key than the archive has. */
  readonly isKeyMismatch: boolean
}

const idPattern = /^\d{6,12}-\d{8}T\d{6}Z$/

/** Builds the id of a backup. An example is `000012-20310309T140500Z`. The number orders the backups, whatever the clocks say. */
export function backupId(number: number, startedMs: number): string {
  return `${showNumber(number)}-${isoTime(startedMs).replaceAll(/[-:]|\.\d+/g, '')}`
}

/** Writes a manifest, and returns the size of the file. */
export async function writeBackupManifest(
  { target, envelope }: Archive,
  manifest: BackupManifest
): Promise<number> {
  const json = Buffer.from(JSON.stringify(storedSummaryOf(manifest)))
  const leaves = Buffer.from(manifest.packOfLeaf.slice().buffer)
  swapIfBigEndian(leaves)
  const content = new ByteWriter().lengthPrefixed(json).bytes(leaves).finish()
  const path = `manifests/${manifest.id}` as const
  const sealed = envelope.seal(path, await compress(content), new ByteWriter()).finish()
  await target.write(path, sealed)
  return sealed.length
}

function storedSummaryOf(manifest: BackupManifest): Static<typeof summarySchema> {
  return {
    format: manifest.format,
    release: manifest.release,
    cluster: manifest.cluster,
    buckets: manifest.buckets,
    ...(manifest.tornBuckets && { tornBuckets: manifest.tornBuckets }),
    startedMs: manifest.startedMs,
    finishedMs: manifest.finishedMs,
    missingNodes: manifest.missingNodes,
    partitions: manifest.partitions,
    addedBytes: manifest.addedBytes,
    packs: manifest.packs,
    rows: manifest.rows
  }
}

/** Returns the ids of all backups, oldest first. */
export async function listBackupIds({ target }: Archive): Promise<string[]> {
  const names = [...(await target.list('manifests')).keys()]
  return names.filter((name) => idPattern.test(name)).sort((a, b) => numberOf(a) - numberOf(b))
}

/** Reads and checks a manifest. Damage is a result, and not an error. Errors: `backup_failed` if the target fails. */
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
    return await withPause(archive, () => decodeManifest(id, content))
  } catch (thrown) {
    if (!(thrown instanceof DecodeError || thrown instanceof ArchivedFile)) throw thrown
    const problem = `manifests/${id} cannot be read: ${thrown.message}`
    return { id, problem, isKeyMismatch: thrown instanceof KeyMismatch }
  }
}

/**
 * Runs `work`, and then pauses for longer if it took long. A target full of large manifests must not occupy the event
 * loop.
 */
async function withPause<T>({ ports: { clock, timers } }: Archive, work: () => T): Promise<T> {
  const startedMs = clock.monotonic()
  try {
    return work()
  } finally {
    const workedMs = clock.monotonic() - startedMs
    if (workedMs > unpausedMsMax) await pause(timers, Math.min(pauseMsMax, pausePerWork * workedMs))
  }
}

export function bytesOfPacks(packs: readonly PackFile[]): number {
  return sumOf(packs, ({ bytes }) => bytes)
}

function decodeManifest(id: string, content: Buffer): BackupManifest {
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
  const leaves = new Uint8Array(reader.bytes(summary.partitions * partitionBytes))
  reader.finish()
  swapIfBigEndian(Buffer.from(leaves.buffer))
  return { ...summary, id, packOfLeaf: new Uint32Array(leaves.buffer) }
}

/** Returns null for invalid JSON, which the schema then refuses. */
export function parseJson(bytes: Buffer): unknown {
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
function swapIfBigEndian(words: Buffer): void {
  if (endianness() === 'BE') words.swap32()
}
