import { isUtf8 } from 'node:buffer'
import { setImmediate } from 'node:timers/promises'
import { ByteReader } from '../../core/bytes.ts'
import { checkInput, DecodeError } from '../../core/errors.ts'
import { keyText } from '../../core/key-text.ts'
import { keyBytesCeiling, leavesPerPartition } from '../../core/limits.ts'
import {
  compareGenerations,
  firstGeneration,
  type Generation,
  nameBytesOf,
  parseStoredBucket
} from '../../storage/rows/stored-bucket.ts'
import { decodeForeignObject } from '../../storage/versions/object-codec.ts'
import type { Versions } from '../../storage/versions/version.ts'
import { type PackedRow, rowCountAt } from '../format/block.ts'
import { type BackupManifest, listBackupIds, readBackupManifest } from '../format/manifest.ts'
import { type Archive, numberOf, type PackFile, readIndex, readPack } from '../format/pack.ts'
import type { Job } from '../job.ts'
import { backupFailed } from '../target/target.ts'

export interface BackedUpKey {
  readonly bucket: string
  readonly key: string
  /** Includes tombstones and expired values. */
  readonly versions: Versions
}

interface StoredKey extends BackedUpKey {
  readonly generation: Generation
}

/** How a job leaves room for the node's clients. */
export interface Courtesy {
  /** Whether the node is serving clients. */
  isBusy(): boolean
  /** Lets other work on the event loop go first. See `Budget.giveWay`. */
  giveWay(sinceMs: number): Promise<number>
  /** Resolves when clients leave room for this many bytes, or soon after the signal aborts. */
  take(bytes: number, signal: AbortSignal): Promise<void>
}

/** For a process that serves no clients. */
export const noCourtesy: Courtesy = {
  isBusy: () => false,
  giveWay: async (sinceMs) => sinceMs,
  take: async () => {}
}

export interface BackupJobContext {
  readonly archive: Archive
  readonly job: Job
  readonly courtesy: Courtesy
}

/** Waits until the job's rate limit and the node's clients allow these bytes. */
export async function pace({ job, courtesy }: BackupJobContext, bytes: number): Promise<void> {
  await job.pace(bytes)
  await courtesy.take(bytes, job.signal)
}

/** Returns the ids of all backups, or of the one with this id or number. Errors: `backup_failed` if there is none. */
export async function findBackups(archive: Archive, wanted?: string): Promise<string[]> {
  const { name } = archive.target
  const all = await listBackupIds(archive)
  if (all.length === 0) throw backupFailed(`${name} holds no backup`)
  if (wanted === undefined) return all
  const found = all.filter((id) => id === wanted || numberOf(id) === Number(wanted))
  if (found.length > 0) return found
  throw backupFailed(`${name} has no such backup; \`anneal backup list\` shows the ids`)
}

/** Reads the manifest of a backup. Errors: `backup_failed`. */
export async function openBackup(archive: Archive, id: string): Promise<BackupManifest> {
  const manifest = await readBackupManifest(archive, id)
  if ('problem' in manifest) throw backupFailed(`${archive.target.name}/${manifest.problem}`)
  return manifest
}

/** Decoded rows take far more memory than their bytes, so a block is decoded in batches. A batch ends after this many varints. */
const batchNumbersMax = 2 ** 14
/** A restore also decodes the states of documents, so this many bytes of a row count as a varint. */
const bytesPerNumber = 16
/** Enough for the most siblings, each with a context of hundreds of entries. */
const rowNumbersMax = 2 ** 20
const problemsMax = 1000

export type Visitor = (keys: readonly BackedUpKey[], bytes: number) => Promise<void>

/** Reads one backup and checks it against its manifest. Damage to a block costs only that block. */
export class BackupReader {
  /** Names each damaged or missing file. */
  readonly problems = new Set<string>()
  /** The intact rows so far. */
  rows = 0
  readonly #options: BackupJobContext
  readonly #manifest: BackupManifest
  /** The leaves that have not been read. A leaf is removed when it is read, so that it counts once. */
  readonly #unread: Uint32Array
  readonly #generations: ReadonlyMap<string, Generation>
  /** The latest pack in which damage was found. */
  #damagedPack = ''

  constructor(options: BackupJobContext, manifest: BackupManifest) {
    this.#options = options
    this.#manifest = manifest
    this.#unread = manifest.packOfLeaf.slice()
    this.#generations = new Map(
      manifest.buckets.map(({ name, generation, properties }) => [
        name,
        { number: generation, type: properties.type }
      ])
    )
  }

  /** Passes all intact keys, except those of dropped buckets, to `visit`, a batch at a time. It adds to `intactPacks`, and skips the packs already there. */
  async read(visit: Visitor, intactPacks = new Set<string>()): Promise<this> {
    const { id, packs, rows } = this.#manifest
    for (const [position, pack] of packs.entries()) {
      this.#options.job.signal.throwIfAborted()
      if (intactPacks.has(pack.name)) await this.#countPack(pack, position + 1)
      else await this.#readPack(pack, position + 1, visit)
      if (this.#damagedPack !== pack.name) intactPacks.add(pack.name)
    }
    if (this.problems.size === 0 && (this.rows !== rows || this.#unread.some(Boolean))) {
      this.problems.add(`manifests/${id} names leaves or rows that its packs do not hold`)
    }
    return this
  }

  async #countPack(pack: PackFile, number: number): Promise<void> {
    const index = await this.#unlessDamaged(pack, readIndex(this.#options.archive, pack))
    for (const { partition, leaves, sums } of index?.blocks ?? []) {
      for (const [i, leaf] of leaves.entries()) {
        if (this.#take(number, partition, leaf)) this.rows += rowCountAt(sums, i)
      }
    }
  }

  async #readPack(pack: PackFile, number: number, visit: Visitor): Promise<void> {
    const { archive, job } = this.#options
    for (const block of (await this.#unlessDamaged(pack, readPack(archive, pack))) ?? []) {
      job.signal.throwIfAborted()
      if (job.action !== 'create') job.counts.bytes += block.length
      const leaves = (await this.#unlessDamaged(pack, block.read())) ?? []
      const rows = leaves.flatMap(({ leaf, rows }) =>
        this.#take(number, block.partition, leaf) ? rows : []
      )
      for (let done = 0; done < rows.length; ) {
        const keys = await this.#unlessDamaged(pack, this.#decodeBatch(rows, done))
        if (keys === null) break
        const present = keys.filter(
          ({ bucket, generation }) =>
            compareGenerations(generation, this.#generations.get(bucket) ?? firstGeneration) >= 0
        )
        await visit(present, Math.ceil((block.length * keys.length) / rows.length))
        done += keys.length
        this.rows += keys.length
        job.advance(Math.min(1, this.rows / Math.max(1, this.#manifest.rows)))
      }
    }
  }

  /** Marks a leaf as read. Returns false if the backup takes it from another pack, or it was read before. */
  #take(number: number, partition: number, leaf: number): boolean {
    const at = partition * leavesPerPartition + leaf
    if (this.#unread[at] !== number) return false
    this.#unread[at] = 0
    return true
  }

  async #decodeBatch(rows: readonly PackedRow[], from: number): Promise<StoredKey[]> {
    const { job, courtesy } = this.#options
    job.signal.throwIfAborted()
    const sinceMs = performance.now()
    const keys: StoredKey[] = []
    let numbers = 0
    for (let row = rows[from]; row && numbers < batchNumbersMax; row = rows[from + keys.length]) {
      const reader = new CountingReader(row.object)
      const { generation } = parseStoredBucket(row.bucket)
      // This also checks each value against the hash that it got when it was written.
      keys.push({
        bucket: nameOf(nameBytesOf(row.bucket)),
        generation,
        key: nameOf(row.key, generation.type === 'consistent'),
        versions: decodeForeignObject(reader)
      })
      numbers += reader.numbers + row.object.length / bytesPerNumber
    }
    await courtesy.giveWay(sinceMs)
    // The visitor of the previous batch may have worked for longer than this decoding.
    await setImmediate()
    return keys
  }

  /** Returns null if the work finds damage, which it records as a problem of the pack. */
  async #unlessDamaged<T>({ name }: PackFile, work: Promise<T>): Promise<T | null> {
    try {
      return await work
    } catch (thrown) {
      if (!(thrown instanceof DecodeError)) throw thrown
      if (this.problems.size < problemsMax)
        this.problems.add(`packs/${name} cannot be read: ${thrown.message}`)
      if (this.#damagedPack === name) return null
      this.#damagedPack = name
      // The next backup then stores these leaves again. The target may be read-only.
      await this.#options.archive.target.write(`damaged/${name}`).catch(() => {})
      return null
    }
  }
}

/** Bounds the work and memory for one object. Every version and every entry of a context contains a number. */
class CountingReader extends ByteReader {
  numbers = 0

  override varint(): number {
    checkInput(++this.numbers <= rowNumbersMax, 'a row has too many versions')
    return super.varint()
  }
}

function nameOf(bytes: Uint8Array, mayBeBinary = false): string {
  checkInput(bytes.length <= keyBytesCeiling, 'a name is too long')
  if (bytes.length === 0 || !(mayBeBinary || isUtf8(bytes)))
    throw new DecodeError('a name is not valid text')
  return keyText(bytes)
}
