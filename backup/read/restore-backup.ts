import { isDeepStrictEqual } from 'node:util'
import { AnnealError, type ErrorCode } from '../../core/errors.ts'
import type { BucketProperties } from '../../server/cluster/buckets/bucket-record.ts'
import { merge } from '../../storage/versions/merge.ts'
import { isLive, type Versions } from '../../storage/versions/version.ts'
import { isSameCluster } from '../create/clean-up.ts'
import { type Manifest, readCatalog, type Summary } from '../format/manifest.ts'
import { forEachAtOnce } from '../job.ts'
import { type Pin, readPins, removePins, writePin } from '../target/pins.ts'
import { backupFailed } from '../target/target.ts'
import {
  type BackedUpKey,
  BackupReader,
  findBackups,
  openBackup,
  pace,
  type ReadOptions
} from './read-backup.ts'

export interface RestoreRequest {
  /** An id or a number. Default: the newest. */
  readonly backup?: string
  readonly bucket?: string
  readonly prefix?: string
  /** Needs `bucket`. */
  readonly into?: string
  readonly ifAbsent?: boolean
  readonly dryRun?: boolean
  /** Restores the intact part of a damaged backup. */
  readonly skipDamaged?: boolean
}

/** The cluster that a restore writes to. */
export interface Destination {
  cluster(): Summary['cluster']
  replicaCount(): number
  /** Decides which values have expired. */
  nowMs(): number
  /** Null for the defaults. */
  propertiesOf(bucket: string): BucketProperties | null
  setProperties(bucket: string, properties: BucketProperties | null): Promise<void>
  has(key: BackedUpKey): Promise<boolean>
  /** Writes all siblings at once, and returns whether it wrote. May be repeated after any error. */
  set(key: BackedUpKey, ifAbsent: boolean, r?: 'all'): Promise<boolean>
}

const keysAtOnce = 128
/** With large values, fewer keys are written at once. */
const bytesAtOnce = 4 * 1024 * 1024
const retryForMs = 30_000
const retryEveryMs = 250
const passingCodes: readonly ErrorCode[] = [
  'overloaded',
  'timeout',
  'quorum_unavailable',
  'not_ready'
]
/** The key or its value exceeds a limit of this cluster. Other keys can still be restored. */
const keyCodes: readonly ErrorCode[] = [
  'bad_key',
  'bad_parameter',
  'value_too_large',
  'too_many_siblings'
]

/** Writes the values of a backup as new versions. It deletes nothing, and can be repeated. */
export class Restore {
  readonly #options: ReadOptions
  readonly #destination: Destination
  readonly #request: RestoreRequest
  /** Whether an earlier restore into this cluster is unfinished. */
  #isRepeat = false

  constructor(options: ReadOptions, destination: Destination, request: RestoreRequest) {
    this.#options = options
    this.#destination = destination
    this.#request = request
  }

  /** Reads the whole backup first, so that damage is found before anything is written. Errors: `backup_failed`. */
  async run(): Promise<void> {
    const { archive, job } = this.#options
    const { dryRun = false, ifAbsent = false } = this.#request
    job.enter('checking')
    const manifest = await this.#choose()
    job.backup = manifest.id
    const select = this.#selector(manifest)
    const buckets = new Set(manifest.buckets.map(({ name }) => name))
    let reader = await new BackupReader(this.#options, manifest).read(async (keys) => {
      for (const { bucket } of keys) buckets.add(bucket)
      job.counts.keys += select(keys).length
    })
    job.counts.rows = reader.rows
    if (!this.#request.skipDamaged) this.#checkIntact(manifest, reader)
    const { bucket } = this.#request
    if (bucket !== undefined && !buckets.has(bucket) && reader.problems.size === 0) {
      throw backupFailed(`backup ${manifest.id} has no bucket ${JSON.stringify(bucket)}`)
    }
    if (job.counts.keys === 0)
      job.note('no key matches; if they were deleted, choose an earlier --backup')
    const pin = { backup: manifest.id, clusterId: this.#destination.cluster().ids[0] ?? '' }
    if (!dryRun) {
      this.#isRepeat = (await readPins(archive.target)).some((other) => this.#isOwn(other))
      // The target may be read-only.
      await writePin(archive.target, pin).catch(() => {})
      job.enter('restoring')
    }
    for (const name of bucket === undefined ? buckets : [bucket])
      await this.#restoreBucket(manifest, name)
    if (dryRun && !ifAbsent) job.counts.restored = job.counts.keys
    else {
      const write = (keys: readonly BackedUpKey[]) => this.#restoreKeys(select(keys))
      reader = await new BackupReader(this.#options, manifest).read(write)
    }
    this.#checkIntact(manifest, reader)
    if (job.counts.failed > 0) throw backupFailed(`this cluster refused ${job.counts.failed} keys`)
    const isOver = (other: Pin) => other.backup === pin.backup && this.#isOwn(other)
    if (!dryRun) await removePins(archive.target, isOver).catch(() => {})
  }

  async #choose(): Promise<Manifest> {
    const { archive } = this.#options
    const ids = await findBackups(archive, this.#request.backup)
    const manifest = await openBackup(archive, ids.at(-1) ?? '')
    if (this.#request.backup !== undefined) return manifest
    // The schedule may have backed up what an interrupted restore had written so far.
    const pins = await readPins(archive.target)
    const unfinished = pins.find((pin) => this.#isOwn(pin) && pin.backup !== manifest.id)
    if (unfinished !== undefined) {
      throw backupFailed(
        `a restore of an earlier backup is unfinished; choose with --backup ${unfinished.backup} or --backup ${manifest.id}`
      )
    }
    // The newest may come from a cluster that is still empty, or from a copy with old data.
    const { backups } = await readCatalog(archive)
    const other = backups.findLast(({ cluster }) => !isSameCluster(cluster, manifest.cluster))
    if (other === undefined) return manifest
    throw backupFailed(
      `the target holds backups of several clusters; choose with --backup ${manifest.id} or --backup ${other.id}`
    )
  }

  #isOwn({ clusterId }: Pin): boolean {
    return this.#destination.cluster().ids.includes(clusterId)
  }

  #checkIntact(manifest: Manifest, { problems, rows }: BackupReader): void {
    const { job } = this.#options
    if (problems.size === 0) return
    for (const problem of problems) job.problem(problem)
    const lost = `backup ${manifest.id} is damaged: ${Math.max(0, manifest.rows - rows)} of ${manifest.rows} rows cannot be read`
    if (this.#request.skipDamaged || job.counts.restored > 0) throw backupFailed(lost)
    throw backupFailed(
      `${lost}; nothing was restored. Choose another --backup, or restore the rest with --skip-damaged`
    )
  }

  /** Returns a filter for the requested keys, which gives them their new bucket and only their live values. */
  #selector({ buckets }: Manifest): (keys: readonly BackedUpKey[]) => BackedUpKey[] {
    const { bucket: only, prefix = '', into } = this.#request
    const modes = new Map(buckets.map(({ name, properties }) => [name, properties.conflict]))
    return (keys) =>
      keys.flatMap(({ bucket, key, versions }) => {
        if ((only ?? bucket) !== bucket || !key.startsWith(prefix)) return []
        // The merge drops siblings from before the bucket became `lww`, as a read does.
        const visible = merge(versions, [], modes.get(bucket) ?? 'siblings')
        const live = visible.filter((version) => isLive(version, this.#destination.nowMs()))
        return live.length === 0 ? [] : [{ bucket: into ?? bucket, key, versions: live }]
      })
  }

  /** A restore of only some keys leaves the properties of an existing bucket alone. */
  async #restoreBucket({ buckets }: Manifest, name: string): Promise<void> {
    const { job } = this.#options
    const { into = name, ifAbsent, prefix, dryRun } = this.#request
    const saved = buckets.find((bucket) => bucket.name === name)?.properties ?? null
    const capped = <Quorum>(quorum: Quorum) =>
      typeof quorum === 'number' && quorum > this.#destination.replicaCount() ? 'all' : quorum
    const wanted = saved && { ...saved, r: capped(saved.r), w: capped(saved.w) }
    const held = this.#destination.propertiesOf(into)
    const bucket = `bucket ${JSON.stringify(into)}`
    if (isDeepStrictEqual(held && { ...held }, wanted)) return
    if (held !== null && (ifAbsent || prefix)) {
      return job.note(`${bucket} keeps its properties, which differ from the backup`)
    }
    const shown = wanted === null ? 'the default properties' : JSON.stringify(wanted)
    job.note(`${bucket} ${dryRun ? 'would get' : 'gets'} ${shown}`)
    if (!dryRun) await this.#retry(() => this.#destination.setProperties(into, wanted))
  }

  async #restoreKeys(keys: readonly BackedUpKey[]): Promise<void> {
    const { job } = this.#options
    const { dryRun = false, ifAbsent = false } = this.#request
    const destination = this.#destination
    const largest = keys.reduce((most, { versions }) => Math.max(most, sizeOf(versions)), 1)
    await forEachAtOnce(
      keys,
      Math.min(keysAtOnce, Math.ceil(bytesAtOnce / largest)),
      async (key) => {
        await pace(this.#options, key.key.length + sizeOf(key.versions))
        try {
          const isNew = await this.#retry(async () =>
            dryRun ? !(await destination.has(key)) : this.#set(key, ifAbsent)
          )
          job.counts[isNew ? 'restored' : 'skipped']++
        } catch (thrown) {
          if (!(thrown instanceof AnnealError && keyCodes.includes(thrown.code))) throw thrown
          job.counts.failed++
          job.problem(`${JSON.stringify(key.bucket)} ${JSON.stringify(key.key)}: ${thrown.message}`)
        }
      }
    )
  }

  /** A node that was killed may be the only one with a version of the earlier run. Unless read, it becomes a sibling. */
  #set(key: BackedUpKey, ifAbsent: boolean): Promise<boolean> {
    const set = (r?: 'all') => this.#destination.set(key, ifAbsent, r)
    return this.#isRepeat ? set('all').catch(() => set()) : set()
  }

  async #retry<T>(work: () => Promise<T>): Promise<T> {
    const { job } = this.#options
    const untilMs = performance.now() + retryForMs
    for (;;) {
      try {
        return await work()
      } catch (thrown) {
        const mayPass = thrown instanceof AnnealError && passingCodes.includes(thrown.code)
        if (!mayPass || performance.now() > untilMs) throw thrown
        await job.sleep(retryEveryMs)
      }
    }
  }
}

function sizeOf(versions: Versions): number {
  return versions.reduce((sum, { size }) => sum + size, 0)
}
