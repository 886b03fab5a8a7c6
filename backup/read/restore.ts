import { isDeepStrictEqual } from 'node:util'
import { assert } from '../../core/assert.ts'
import { AnnealError, type ErrorCode } from '../../core/errors.ts'
import { joinForRestore } from '../../storage/documents/document-versions.ts'
import { ballotAt } from '../../storage/versions/acceptance.ts'
import { expiryOf, isState, sharedExpiries } from '../../storage/versions/lifetime.ts'
import { isLive, type Versions } from '../../storage/versions/version.ts'
import type { ClusterSource } from '../create/cluster-source.ts'
import { describeIncomplete, isGood, readCatalog } from '../format/catalog.ts'
import type { BackupManifest, SavedProperties } from '../format/manifest.ts'
import { type Pin, readPins, removePins, writePin } from '../target/pins.ts'
import { backupFailed } from '../target/target.ts'
import {
  type BackedUpKey,
  type BackupJobContext,
  BackupReader,
  findBackups,
  openBackup
} from './backup-reader.ts'
import { type Destination, retryTransient, type SetOptions } from './destination.ts'
import { EmptyLeaves } from './empty-leaves.ts'
import { type BucketPlan, defaultSavedProperties, planProperties } from './restore-properties.ts'
import { WriteWindow } from './write-window.ts'

export interface RestoreRequest {
  /** An id or a number. Default: the newest. */
  readonly backup?: string
  readonly bucket?: string
  readonly prefix?: string
  /** Needs `bucket`. */
  readonly into?: string
  readonly ifAbsent?: boolean
  /** Makes the checks and the reads of a restore, and writes nothing. */
  readonly dryRun?: boolean
  /** Restores the intact part of a damaged backup. */
  readonly skipDamaged?: boolean
  /** Restores a backup that may lack acknowledged writes. */
  readonly allowIncomplete?: boolean
  /** Gives the saved properties also to buckets that are in use. */
  readonly properties?: boolean
  /** Also restores the values that have expired, with this time to live from now on; 0 for none. */
  readonly reviveSeconds?: number
}

/** Picks the requested keys, gives them their new bucket and only the wanted values, and counts the expired values. */
type Selector = (rows: readonly BackedUpKey[]) => {
  readonly keys: BackedUpKey[]
  readonly expired: number
}

/** A bucket that the restore writes to. Its generation must last until the restore has ended. */
interface RestoredBucket extends BucketPlan {
  generation: number
}

/** Comparing the trees of a partition costs about as much as reading this many keys. */
const keysPerComparison = 32
/** The key or its value exceeds a limit of this cluster. Other keys can still be restored. */
const keyCodes: readonly ErrorCode[] = [
  'bad_key',
  'bad_parameter',
  'value_too_large',
  'too_many_siblings'
]

/** Writes the values of a backup as new versions. It deletes nothing, and can be repeated. */
export class Restore {
  readonly #options: BackupJobContext
  readonly #destination: Destination
  readonly #source: ClusterSource
  readonly #request: RestoreRequest
  readonly #buckets = new Map<string, RestoredBucket>()
  /** Whether an earlier restore into this cluster is unfinished. */
  #isRepeat = false
  /** Values that have expired by this time are left out or revived. Both passes over the backup use it. */
  readonly #startedMs: number

  constructor(
    options: BackupJobContext,
    destination: Destination,
    source: ClusterSource,
    request: RestoreRequest
  ) {
    this.#options = options
    this.#destination = destination
    this.#source = source
    this.#request = request
    this.#startedMs = destination.nowMs()
  }

  /** Reads the whole backup first, and plans every bucket, so that damage and unfit buckets are found before anything is written. Errors: `backup_failed`. */
  async run(): Promise<void> {
    const { archive, job } = this.#options
    const { dryRun = false, bucket, into = bucket } = this.#request
    job.enter('checking')
    const manifest = await this.#choose()
    job.backup = manifest.id
    await this.#checkComplete(manifest)
    const select = this.#selector()
    const { buckets, ballot } = await this.#survey(manifest, select)
    await this.#plan(buckets)
    const pin = { backup: manifest.id, clusterId: this.#destination.clusterId() }
    if (!dryRun) {
      this.#isRepeat = (await readPins(archive.target, this.#destination.nowMs())).some((other) =>
        this.#isOwn(other)
      )
      // The target may be read-only.
      await writePin(archive.target, this.#destination.nowMs(), pin).catch(() => {})
      job.enter('restoring')
      await retryTransient(job, () => this.#destination.beginEra(ballot, into))
    }
    await this.#restoreProperties()
    const reader = await this.#restoreKeys(manifest, select)
    await this.#source.catchUp()
    for (const name of this.#buckets.keys()) this.#checkNotDropped(name)
    this.#checkIntact(manifest, reader)
    if (job.counts.failed > 0) throw backupFailed(`this cluster refused ${job.counts.failed} keys`)
    const isOver = (other: Pin) => other.backup === pin.backup && this.#isOwn(other)
    // The restore has succeeded, even if the target is read-only.
    if (!dryRun) await removePins(archive.target, this.#destination.nowMs(), isOver).catch(() => {})
  }

  async #plan(buckets: ReadonlyMap<string, SavedProperties>): Promise<void> {
    const { job } = this.#options
    const destination = this.#destination
    await retryTransient(job, async () => destination.checkReady())
    await this.#source.catchUp()
    for (const [original, saved] of buckets) {
      const name = this.#request.into ?? original
      const generation = destination.generationOf(name)
      const plan = await planProperties({ ...this.#request, job, destination }, name, saved)
      this.#buckets.set(name, { ...plan, generation })
    }
  }

  async #restoreProperties(): Promise<void> {
    const { job } = this.#options
    const { dryRun } = this.#request
    for (const [name, bucket] of this.#buckets) {
      if (bucket.apply === null) continue
      if (!dryRun) await retryTransient(job, bucket.apply)
      bucket.generation = this.#destination.generationOf(name)
      const verb = dryRun ? 'would get' : 'gets'
      job.note(`bucket ${JSON.stringify(name)} ${verb} ${JSON.stringify(bucket.properties)}`)
    }
  }

  /** Returns the planned properties of a bucket. Errors: `backup_failed` after a drop, which has taken the keys so far. */
  #checkNotDropped(name: string): SavedProperties {
    const bucket = this.#buckets.get(name)
    assert(bucket !== undefined, 'a restore writes only to buckets that it has planned')
    if (this.#destination.generationOf(name) === bucket.generation) return bucket.properties
    throw backupFailed(
      `bucket ${JSON.stringify(name)} was dropped or given another type during the restore`
    )
  }

  /** Reads the backup and counts its keys. Returns the saved properties of the buckets that the request concerns, and the highest ballot. */
  async #survey(manifest: BackupManifest, select: Selector) {
    const { job } = this.#options
    const { bucket, prefix, skipDamaged, reviveSeconds, dryRun } = this.#request
    const saved = new Map(
      manifest.buckets.flatMap(({ name, properties }) =>
        isDeepStrictEqual({ ...properties }, defaultSavedProperties)
          ? []
          : [[name, properties] as const]
      )
    )
    // Without a prefix, a request also concerns the buckets that have properties and no keys.
    const buckets = new Map<string, SavedProperties>(
      prefix ? [] : [...saved].filter(([name]) => (bucket ?? name) === name)
    )
    let hasBucket = bucket === undefined || saved.has(bucket)
    let ballot = ballotAt(manifest.finishedMs)
    const checked = await new BackupReader(this.#options, manifest).read(async (rows) => {
      hasBucket ||= rows.some((row) => row.bucket === bucket)
      for (const { versions } of rows)
        ballot = Math.max(ballot, versions[0]?.acceptance?.ballot ?? 0)
      const { keys, expired } = select(rows)
      job.counts.keys += keys.length
      job.counts.expired += expired
      for (const key of keys) {
        const name = bucket ?? key.bucket
        buckets.set(name, saved.get(name) ?? defaultSavedProperties)
      }
    })
    job.counts.rows = checked.rows
    if (!skipDamaged) this.#checkIntact(manifest, checked)
    if (!hasBucket && checked.problems.size === 0) {
      throw backupFailed(`backup ${manifest.id} has no bucket ${JSON.stringify(bucket)}`)
    }
    const { keys, expired } = job.counts
    const values = expired === 1 ? '1 value has' : `${expired} values have`
    if (expired > 0 && reviveSeconds === undefined) {
      job.note(
        `${values} expired; to restore expired values too, give them a new time to live, as with --revive 7d`
      )
    } else if (expired > 0)
      job.note(`${values} expired and ${dryRun ? 'would be' : 'will be'} revived`)
    else if (keys === 0)
      job.note('no key matches; if they were deleted, choose an earlier --backup')
    return { buckets, ballot }
  }

  async #checkComplete(manifest: BackupManifest): Promise<void> {
    const { archive, job } = this.#options
    if (manifest.missingNodes.length === 0) return
    if (this.#request.allowIncomplete) return job.note(describeIncomplete(manifest))
    const { backups } = await readCatalog(archive)
    const good = backups.findLast((one) => isGood(one) && one.cluster.id === manifest.cluster.id)
    const instead = good === undefined ? '' : `, or choose the complete --backup ${good.id}`
    throw backupFailed(
      `${describeIncomplete(manifest)}; nothing was restored. Accept it with --allow-incomplete${instead}`
    )
  }

  async #choose(): Promise<BackupManifest> {
    const { archive } = this.#options
    const ids = await findBackups(archive, this.#request.backup)
    const manifest = await openBackup(archive, ids.at(-1) ?? '')
    if (this.#request.backup !== undefined) return manifest
    // The schedule may have backed up what an interrupted restore had written so far.
    const pins = await readPins(archive.target, this.#destination.nowMs())
    const unfinished = pins.find((pin) => this.#isOwn(pin) && pin.backup !== manifest.id)
    if (unfinished !== undefined) {
      throw backupFailed(
        `a restore of an earlier backup is unfinished; choose with --backup ${unfinished.backup} or --backup ${manifest.id}`
      )
    }
    // The newest may come from a cluster that is still empty, or from a copy with old data.
    const { backups } = await readCatalog(archive)
    const other = backups.findLast(({ cluster }) => cluster.id !== manifest.cluster.id)
    if (other === undefined) return manifest
    throw backupFailed(
      `the target holds backups of several clusters; choose with --backup ${manifest.id} or --backup ${other.id}`
    )
  }

  #isOwn({ clusterId }: Pin): boolean {
    return this.#destination.clusterId() === clusterId
  }

  #checkIntact(manifest: BackupManifest, { problems, rows }: BackupReader): void {
    const { job } = this.#options
    if (problems.size === 0) return
    for (const problem of problems) job.problem(problem)
    const lost = `backup ${manifest.id} is damaged: ${Math.max(0, manifest.rows - rows)} of ${manifest.rows} rows cannot be read`
    if (this.#request.skipDamaged || job.counts.restored > 0) throw backupFailed(lost)
    throw backupFailed(
      `${lost}; nothing was restored. Choose another --backup, or restore the rest with --skip-damaged`
    )
  }

  #selector(): Selector {
    const { bucket: only, prefix = '', into, reviveSeconds } = this.#request
    return (rows) => {
      let expired = 0
      const keys = rows.flatMap(({ bucket, key, versions }) => {
        if ((only ?? bucket) !== bucket || !key.startsWith(prefix)) return []
        const values = valuesOf(versions, this.#startedMs)
        const live = values.filter((version) => isLive(version, this.#startedMs))
        expired += values.length - live.length
        const wanted = reviveSeconds === undefined ? live : values
        return wanted.length === 0 ? [] : [{ bucket: into ?? bucket, key, versions: wanted }]
      })
      return { keys, expired }
    }
  }

  async #restoreKeys(manifest: BackupManifest, select: Selector): Promise<BackupReader> {
    const { job } = this.#options
    const { partitions } = this.#source.ring()
    // With `ifAbsent`, each key is read, because a client may write it after the comparison.
    const { ifAbsent, dryRun } = this.#request
    const compares = !ifAbsent && !dryRun && job.counts.keys >= keysPerComparison * partitions
    const emptyLeaves = compares ? new EmptyLeaves(this.#source, job) : null
    const window = new WriteWindow(this.#options, (key) => this.#restoreKey(key, emptyLeaves))
    return await new BackupReader(this.#options, manifest)
      .read((rows) => window.add(select(rows).keys))
      .finally(() => window.drain())
  }

  async #restoreKey(key: BackedUpKey, emptyLeaves: EmptyLeaves | null): Promise<void> {
    const { job } = this.#options
    try {
      // A failed attempt may have left a version on some replicas, which the next one must find and supersede.
      const isNew = await retryTransient(job, (isFirst) =>
        this.#attempt(key, isFirst ? emptyLeaves : null)
      )
      job.counts[isNew ? 'restored' : 'skipped']++
    } catch (thrown) {
      if (!(thrown instanceof AnnealError && keyCodes.includes(thrown.code))) throw thrown
      job.counts.failed++
      job.problem(`${JSON.stringify(key.bucket)} ${JSON.stringify(key.key)}: ${thrown.message}`)
    }
  }

  /**
   * Writes one key, and returns whether it was written. When a restore is repeated, it reads from all replicas: a node
   * that was killed may be the only one with a version from the earlier run, which would otherwise become a sibling.
   */
  async #attempt(key: BackedUpKey, emptyLeaves: EmptyLeaves | null): Promise<boolean> {
    const isKnownAbsent = await emptyLeaves?.has(key, this.#checkNotDropped(key.bucket).type)
    const { dryRun = false, ifAbsent = false } = this.#request
    const properties = this.#checkNotDropped(key.bucket)
    const revived = this.#revived(key)
    if (dryRun) return !((await this.#destination.rehearse(revived, properties)) && ifAbsent)
    const set = (read: SetOptions['read']) =>
      this.#destination.set(revived, { ifAbsent, read, type: properties.type })
    if (isKnownAbsent) return set('none')
    return this.#isRepeat ? set('all').catch(() => set('quorum')) : set('quorum')
  }

  #revived(key: BackedUpKey): BackedUpKey {
    const { reviveSeconds } = this.#request
    if (reviveSeconds === undefined) return key
    const nowMs = this.#destination.nowMs()
    const expiresAtMs = reviveSeconds === 0 ? 0 : nowMs + 1000 * reviveSeconds
    const versions = key.versions.map((one) => (isLive(one, nowMs) ? one : { ...one, expiresAtMs }))
    return { ...key, versions }
  }
}

/** The values of a row, including expired ones. A document is one value, as it is now or as it was just before its expiry. */
function valuesOf(row: Versions, nowMs: number): Versions {
  if (!row.some(isState)) return row.filter(({ tombstone }) => !tombstone)
  const endMs = Math.max(...sharedExpiries(row).values().map(expiryOf))
  return joinForRestore(row, Math.min(nowMs, endMs - 1))
}
