import { endianness } from 'node:os'
import { type Static, Type } from 'typebox'
import { Check } from 'typebox/schema'
import { ByteReader, ByteWriter } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import { quorumNames, validateBucketRecord } from '../../server/cluster/buckets/bucket-record.ts'
import { timeMsMax } from '../../storage/versions/timestamp.ts'
import { compress, decompress } from './compression.ts'
import { KeyMismatch } from './envelope.ts'
import { type Archive, numberOf, packBytesMax, packNamePattern, showNumber } from './pack.ts'

const format = 1
const count = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER })
const time = Type.Integer({ minimum: 0, maximum: timeMsMax })
const quorum = Type.Union([Type.Integer(), Type.Enum(quorumNames), Type.Null()])

const summarySchema = Type.Object({
  format: Type.Literal(format),
  release: Type.String(),
  cluster: Type.Object({ name: Type.String(), ids: Type.Array(Type.String()) }),
  startedMs: time,
  finishedMs: time,
  partitions: Type.Integer({ minimum: 1 }),
  /** Includes tombstones. */
  rows: count,
  /** The size of the packs that were written for this backup. */
  addedBytes: count,
  buckets: Type.Array(
    Type.Object({
      name: Type.String(),
      properties: Type.Object({
        conflict: Type.Enum(['siblings', 'lww']),
        ttlSeconds: Type.Union([Type.Integer(), Type.Null()]),
        r: quorum,
        w: quorum
      })
    })
  ),
  packs: Type.Array(
    Type.Object({
      name: Type.String({ pattern: packNamePattern.source }),
      bytes: Type.Integer({ minimum: 1, maximum: packBytesMax })
    })
  )
})

/** A manifest without its map of leaves. */
export type Summary = Static<typeof summarySchema> & { readonly id: string }

/**
 * Describes one complete backup. It is written last, so a backup without one does not exist.
 *
 *   manifest   in an envelope: length | summary as JSON | for each leaf of each partition: pack 4, little-endian
 */
export interface Manifest extends Summary {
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

/** The number orders the backups of a target, whatever the clocks say. */
export function backupId(number: number, startedMs: number): string {
  return `${showNumber(number)}-${new Date(startedMs).toISOString().replaceAll(/[-:]|\.\d+/g, '')}`
}

/** Returns the size of the file. */
export async function writeManifest(
  { target, envelope }: Archive,
  { id, packOfLeaf, ...summary }: Omit<Manifest, 'format'>
): Promise<number> {
  const json = Buffer.from(JSON.stringify({ format, ...summary }))
  const leaves = littleEndian(Buffer.from(packOfLeaf.slice().buffer))
  const content = new ByteWriter().lengthPrefixed(json).bytes(leaves).finish()
  const path = `manifests/${id}` as const
  const sealed = envelope.seal(path, await compress(content), new ByteWriter()).finish()
  await target.write(path, sealed)
  return sealed.length
}

/** The ids of all backups, oldest first. */
export async function listIds({ target }: Archive): Promise<string[]> {
  const names = [...(await target.list('manifests')).keys()]
  return names.filter((name) => idPattern.test(name)).sort((a, b) => numberOf(a) - numberOf(b))
}

export async function readManifest(archive: Archive, id: string): Promise<Manifest | Unreadable> {
  try {
    const sealed = await archive.target.read(`manifests/${id}`)
    if (sealed === null) throw new DecodeError('it has just been deleted')
    const content = await decompress(archive.envelope.open(`manifests/${id}`, sealed))
    return { ...decodeManifest(content), id }
  } catch (thrown) {
    if (!(thrown instanceof DecodeError)) throw thrown
    const problem = `manifests/${id} cannot be read: ${thrown.message}`
    return { id, problem, isKeyMismatch: thrown instanceof KeyMismatch }
  }
}

/** Reads all manifests of a target, oldest first. */
export async function readCatalog(archive: Archive) {
  const backups: Summary[] = []
  const unreadable: Unreadable[] = []
  for (const id of await listIds(archive)) {
    const manifest = await readManifest(archive, id)
    if ('problem' in manifest) unreadable.push(manifest)
    else {
      const { packOfLeaf: _, ...summary } = manifest
      backups.push(summary)
    }
  }
  return { backups, unreadable }
}

export type Catalog = Awaited<ReturnType<typeof readCatalog>>

export function bytesOfPacks(packs: readonly { readonly bytes: number }[]): number {
  return packs.reduce((sum, { bytes }) => sum + bytes, 0)
}

/** Names the packs that are missing or marked as damaged, given the listings of `packs` and `damaged`. */
export function badPacksOf(
  { packs }: Pick<Summary, 'packs'>,
  files: ReadonlyMap<string, number>,
  damaged: ReadonlyMap<string, number>
): string[] {
  return packs
    .filter(({ name, bytes }) => files.get(name) !== bytes || damaged.has(name))
    .map(({ name }) => name)
}

function decodeManifest(content: Buffer): Omit<Manifest, 'id'> {
  const reader = new ByteReader(content)
  const summary = parseJson(reader.lengthPrefixed())
  if (!Check(summarySchema, summary)) {
    throw new DecodeError('it is malformed, or was written by a later release')
  }
  for (const { name, properties } of summary.buckets) {
    validateBucketRecord(name, { version: 0, writer: 'backup', properties })
  }
  const leaves = new Uint8Array(reader.bytes(summary.partitions * leavesPerPartition * 4))
  reader.finish()
  littleEndian(Buffer.from(leaves.buffer))
  return { ...summary, packOfLeaf: new Uint32Array(leaves.buffer) }
}

function parseJson(bytes: Buffer): unknown {
  try {
    return JSON.parse(String(bytes))
  } catch {
    return null
  }
}

/** Converts in place, in either direction. */
function littleEndian(words: Buffer): Buffer {
  return endianness() === 'LE' ? words : words.swap32()
}
