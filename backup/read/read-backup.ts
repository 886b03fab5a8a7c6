import { isUtf8 } from 'node:buffer'
import { DecodeError } from '../../core/errors.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import { decodeForeignObject } from '../../storage/versions/object-codec.ts'
import type { Versions } from '../../storage/versions/version.ts'
import { type Leaf, type PackedRow, rowCountAt } from '../format/block.ts'
import { listIds, type Manifest, readManifest } from '../format/manifest.ts'
import { type Archive, numberOf, type PackFile, readIndex, readPack } from '../format/pack.ts'
import type { Job } from '../job.ts'
import { backupFailed } from '../target/target.ts'

export interface BackedUpKey {
  readonly bucket: string
  readonly key: string
  /** Includes tombstones and expired values. */
  readonly versions: Versions
}

/** How a job leaves room for the node's clients. */
export interface Courtesy {
  /** Lets other work on the event loop go first. See `Budget.giveWay`. */
  giveWay(sinceMs: number): Promise<number>
  /** Resolves when clients leave room for this many bytes, or soon after the signal aborts. */
  take(bytes: number, signal: AbortSignal): Promise<void>
}

/** For a process that serves no clients. */
export const noCourtesy: Courtesy = { giveWay: async (sinceMs) => sinceMs, take: async () => {} }

export interface ReadOptions {
  readonly archive: Archive
  readonly job: Job
  readonly courtesy: Courtesy
}

/** Waits until the job's rate limit and the node's clients allow these bytes. */
export async function pace({ job, courtesy }: ReadOptions, bytes: number): Promise<void> {
  await job.pace(bytes)
  await courtesy.take(bytes, job.signal)
}

/** Returns the ids of all backups, or of the one with this id or number. Errors: `backup_failed` if there is none. */
export async function findBackups(archive: Archive, wanted?: string): Promise<string[]> {
  const { name } = archive.target
  const all = await listIds(archive)
  if (all.length === 0) throw backupFailed(`${name} holds no complete backup`)
  if (wanted === undefined) return all
  const found = all.filter((id) => id === wanted || numberOf(id) === Number(wanted))
  if (found.length > 0) return found
  throw backupFailed(`${name} has no such backup; \`anneal backup list\` shows the ids`)
}

/** Errors: `backup_failed`. */
export async function openBackup(archive: Archive, id: string): Promise<Manifest> {
  const manifest = await readManifest(archive, id)
  if ('problem' in manifest) throw backupFailed(`${archive.target.name}/${manifest.problem}`)
  return manifest
}

export type Visitor = (keys: readonly BackedUpKey[], bytes: number) => Promise<void>

/** Reads one backup and checks it against its manifest. Damage to a block costs only that block. */
export class BackupReader {
  /** Names each damaged or missing file. */
  readonly problems = new Set<string>()
  /** The intact rows so far. */
  rows = 0
  readonly #options: ReadOptions
  readonly #manifest: Manifest
  /** A leaf is struck out when it is read, so that it counts once. */
  readonly #unread: Uint32Array

  constructor(options: ReadOptions, manifest: Manifest) {
    this.#options = options
    this.#manifest = manifest
    this.#unread = manifest.packOfLeaf.slice()
  }

  /** Passes all intact keys to `visit`, a block at a time. It adds to `intactPacks`, and skips the packs already there. */
  async read(visit: Visitor, intactPacks = new Set<string>()): Promise<this> {
    const { id, packs, rows } = this.#manifest
    for (const [position, pack] of packs.entries()) {
      const known = this.problems.size
      if (intactPacks.has(pack.name)) await this.#countPack(pack, position + 1)
      else await this.#readPack(pack, position + 1, visit)
      if (this.problems.size === known) intactPacks.add(pack.name)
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
      const isWanted = ({ leaf }: Leaf) => this.#take(number, block.partition, leaf)
      const decoding = block.read().then((leaves) => this.#decode(leaves.filter(isWanted)))
      const keys = await this.#unlessDamaged(pack, decoding)
      if (keys === null) continue
      await visit(keys, block.length)
      this.rows += keys.length
      job.fraction = Math.min(1, this.rows / Math.max(1, this.#manifest.rows))
    }
  }

  #take(number: number, partition: number, leaf: number): boolean {
    const at = partition * leavesPerPartition + leaf
    if (this.#unread[at] !== number) return false
    this.#unread[at] = 0
    return true
  }

  async #decode(leaves: readonly Leaf[]): Promise<BackedUpKey[]> {
    const keys: BackedUpKey[] = []
    let sinceMs = performance.now()
    for (const { rows } of leaves) {
      for (const row of rows) keys.push(decodeRow(row))
      sinceMs = await this.#options.courtesy.giveWay(sinceMs)
    }
    return keys
  }

  async #unlessDamaged<T>({ name }: PackFile, work: Promise<T>): Promise<T | null> {
    try {
      return await work
    } catch (thrown) {
      if (!(thrown instanceof DecodeError)) throw thrown
      this.problems.add(`packs/${name} cannot be read: ${thrown.message}`)
      // The next backup then stores these leaves again. The target may be read-only.
      await this.#options.archive.target.write(`damaged/${name}`).catch(() => {})
      return null
    }
  }
}

/** Errors: DecodeError, also if a value does not match the hash that it got when it was written. */
function decodeRow({ bucket, key, object }: PackedRow): BackedUpKey {
  return { bucket: nameOf(bucket), key: nameOf(key), versions: decodeForeignObject(object) }
}

const utf8 = new TextDecoder('utf-8', { ignoreBOM: true })

function nameOf(bytes: Uint8Array): string {
  if (bytes.length === 0 || !isUtf8(bytes)) throw new DecodeError('a name is not valid text')
  return utf8.decode(bytes)
}
