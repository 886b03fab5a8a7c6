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
import type { BackupJobContext } from '../job-context.ts'
import { type Pin, readPins, removePins, writePin } from '../target/pins.ts'
import { backupFailed } from '../target/target.ts'
import { type BackedUpKey, BackupReader, findBackups, openBackup } from './backup-reader.ts'
import { type Destination, retryTransient, type SetOptions } from './destination.ts'
import { type EmptyLeafTest, findEmptyLeaves } from './empty-leaves.ts'
import { type BucketPlan, defaultSavedProperties, planProperties } from './restore-properties.ts'
import { WriteWindow } from './write-window.ts'

/** What the operator may choose for a restore. Each flag is off by default. */
export interface RestoreRequest {
  /** The id or the number of the backup. Default: the newest. */
  readonly backup?: string
  /** Restores only this bucket. */
  readonly bucket?: string
  /** Restores only the keys with this prefix. */
  readonly prefix?: string
  /** Writes the keys of `bucket` to this bucket instead. */
  readonly into?: string
  /** Skips the keys that have a value. */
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

/** The two sides of the cluster that a restore uses: it compares trees through `source`, and writes to `destination`. */
interface RestoredCluster {
  readonly source: ClusterSource
  readonly destination: Destination
}

/** A bucket that the restore writes to. Its generation must last until the restore has ended. */
interface RestoredBucket {
  readonly plan: BucketPlan
  generation: number
}

/** What the first pass over the backup has found. */
interface Survey {
  /** The saved properties of the buckets that the request concerns, by their names in the backup. */
  readonly buckets: ReadonlyMap<string, SavedProperties>
  /** The highest ballot of any consistent key in the backup, and at least the ballot of the backup's time. */
  readonly ballot: number
}

/** Comparing the trees of a partition costs about as much as reading this many keys. */
const keysPerComparison = 32
/** The errors for a key or a value that exceeds a limit of this cluster. Other keys can still be restored. */
const keyCodes: readonly ErrorCode[] = [
  'bad_key',
  'bad_parameter',
  'value_too_large',
  'too_many_siblings'
]

/**
 * Writes the values of a backup as new versions. It deletes nothing, and can be repeated. It reads the whole backup first,
 * and plans every bucket, so that damage and unfit buckets are found before anything is written. Errors: `backup_failed`.
 */
export function restoreBackup(
  context: BackupJobContext,
  cluster: RestoredCluster,
  request: RestoreRequest
): Promise<void> {
  return new Restore(context, cluster, request).run()
}

class Restore {
  readonly #context: BackupJobContext
  readonly #source: ClusterSource
  readonly #destination: Destination
  readonly #request: RestoreRequest
  /** Values that have expired by this time are left out or revived. Both passes over the backup use it. */
  readonly #startedMs: number
  /** The buckets that the restore writes to, by their names in this cluster. */
  readonly #planned = new Map<string, RestoredBucket>()
  /** Whether an earlier restore into this cluster is unfinished. */
  #isRepeat = false

  constructor(context: BackupJobContext, cluster: RestoredCluster, request: RestoreRequest) {
    this.#context = context
    this.#source = cluster.source
    this.#destination = cluster.destination
    this.#request = request
    this.#startedMs = cluster.destination.nowMs()
  }

  async run(): Promise<void> {
    const { archive, job } = this.#context
    const destination = this.#destination
    const { dryRun, bucket, into } = this.#request
    job.enter('checking')
    const manifest = await this.#chooseBackup()
    job.backup = manifest.id
    await this.#checkComplete(manifest)
    const { buckets, ballot } = await this.#survey(manifest)
    await this.#planBuckets(buckets)
    const pin = { backup: manifest.id, clusterId: destination.clusterId() }
    if (!dryRun) {
      this.#isRepeat = (await this.#ownPins()).length > 0
      // The pin keeps retention from deleting the backup. The restore goes on without it, because the target may be read-only.
      await writePin(archive.target, destination.nowMs(), pin).catch(() => {})
      job.enter('restoring')
      await retryTransient(job, () => destination.beginEra(ballot, into ?? bucket))
    }
    await this.#restoreProperties()
    const reader = await this.#restoreKeys(manifest)
    await this.#source.catchUp()
    for (const name of this.#planned.keys()) this.#checkNotDropped(name)
    this.#checkIntact(manifest, reader)
    if (job.counts.failed > 0) throw backupFailed(`this cluster refused ${job.counts.failed} keys`)
    // The restore has succeeded, even if the target is read-only.
    if (!dryRun) await removePins(archive.target, destination.nowMs(), pin).catch(() => {})
  }

  /** Opens the requested backup, or else the newest. It refuses to guess if the newest may be the wrong one. */
  async #chooseBackup(): Promise<BackupManifest> {
    const { archive } = this.#context
    const wanted = this.#request.backup
    const id = (await findBackups(archive, wanted)).at(-1)
    assert(id !== undefined, 'findBackups returns at least one id')
    const manifest = await openBackup(archive, id)
    if (wanted !== undefined) return manifest
    // The schedule may have backed up what an interrupted restore had written so far.
    const unfinished = (await this.#ownPins()).find(({ backup }) => backup !== manifest.id)
    if (unfinished !== undefined) {
      throw backupFailed(
        `a restore of an earlier backup is unfinished; choose with --backup ${unfinished.backup} or --backup ${manifest.id}`
      )
    }
    // The newest backup may come from a cluster that is still empty, or from a copy with old data.
    const { backups } = await readCatalog(archive)
    const other = backups.findLast(({ cluster }) => cluster.id !== manifest.cluster.id)
    if (other === undefined) return manifest
    throw backupFailed(
      `the target holds backups of several clusters; choose with --backup ${manifest.id} or --backup ${other.id}`
    )
  }

  /** Returns the pins of the unfinished restores into this cluster. */
  async #ownPins(): Promise<Pin[]> {
    const pins = await readPins(this.#context.archive.target, this.#destination.nowMs())
    return pins.filter(({ clusterId }) => clusterId === this.#destination.clusterId())
  }

  /** Refuses a backup that may lack acknowledged writes, unless the request accepts that. */
  async #checkComplete(manifest: BackupManifest): Promise<void> {
    const { archive, job } = this.#context
    if (manifest.missingNodes.length === 0) return
    if (this.#request.allowIncomplete) return job.note(describeIncomplete(manifest))
    const { backups } = await readCatalog(archive)
    const good = backups.findLast((one) => isGood(one) && one.cluster.id === manifest.cluster.id)
    const instead = good === undefined ? '' : `, or choose the complete --backup ${good.id}`
    throw backupFailed(
      `${describeIncomplete(manifest)}; nothing was restored. Accept it with --allow-incomplete${instead}`
    )
  }

  /** Makes the first pass: it reads the whole backup, counts the requested keys, and writes nothing. */
  async #survey(manifest: BackupManifest): Promise<Survey> {
    const { job } = this.#context
    const { bucket, prefix, skipDamaged } = this.#request
    const saved = savedPropertiesOf(manifest)
    const buckets = new Map<string, SavedProperties>()
    // Without a prefix, a request also concerns the buckets that have properties and no keys.
    for (const [name, properties] of saved) {
      if (!prefix && this.#wantsBucket(name)) buckets.set(name, properties)
    }
    let hasBucket = bucket === undefined || saved.has(bucket)
    let ballot = ballotAt(manifest.finishedMs)
    const reader = await new BackupReader(this.#context, manifest).read(async (rows) => {
      for (const row of rows) {
        if (row.bucket === bucket) hasBucket = true
        ballot = Math.max(ballot, row.versions[0]?.acceptance?.ballot ?? 0)
      }
      const { keys, expired } = this.#selectKeys(rows)
      job.counts.keys += keys.length
      job.counts.expired += expired
      for (const key of keys) {
        // A selected key already has the bucket of `into`, which a request can have only together with `bucket`.
        const name = bucket ?? key.bucket
        buckets.set(name, saved.get(name) ?? defaultSavedProperties)
      }
    })
    job.counts.rows = reader.rows
    if (!skipDamaged) this.#checkIntact(manifest, reader)
    if (!hasBucket && reader.problems.size === 0) {
      throw backupFailed(`backup ${manifest.id} has no bucket ${JSON.stringify(bucket)}`)
    }
    this.#noteExpiredOrNoKeys()
    return { buckets, ballot }
  }

  #noteExpiredOrNoKeys(): void {
    const { job } = this.#context
    const { reviveSeconds, dryRun } = this.#request
    const { keys, expired } = job.counts
    if (expired === 0) {
      if (keys === 0) job.note('no key matches; if they were deleted, choose an earlier --backup')
      return
    }
    const values = expired === 1 ? '1 value has' : `${expired} values have`
    if (reviveSeconds === undefined) {
      job.note(
        `${values} expired; to restore expired values too, give them a new time to live, as with --revive 7d`
      )
    } else {
      job.note(`${values} expired and ${dryRun ? 'would be' : 'will be'} revived`)
    }
  }

  /** Fails the job if the reader has found damage, and records each damaged file as a problem. */
  #checkIntact(manifest: BackupManifest, { problems, rows }: BackupReader): void {
    const { job } = this.#context
    if (problems.size === 0) return
    for (const problem of problems) job.problem(problem)
    const lost = `backup ${manifest.id} is damaged: ${Math.max(0, manifest.rows - rows)} of ${manifest.rows} rows cannot be read`
    if (this.#request.skipDamaged || job.counts.restored > 0) throw backupFailed(lost)
    throw backupFailed(
      `${lost}; nothing was restored. Choose another --backup, or restore the rest with --skip-damaged`
    )
  }

  #wantsBucket(name: string): boolean {
    const { bucket } = this.#request
    return bucket === undefined || bucket === name
  }

  /** Picks the requested keys, gives them their new bucket and only the wanted values, and counts the expired values. */
  #selectKeys(rows: readonly BackedUpKey[]): { keys: BackedUpKey[]; expired: number } {
    const { prefix = '', into, reviveSeconds } = this.#request
    const keys: BackedUpKey[] = []
    let expired = 0
    for (const { bucket, key, versions } of rows) {
      if (!this.#wantsBucket(bucket) || !key.startsWith(prefix)) continue
      const values = valuesOf(versions, this.#startedMs)
      const live = values.filter((version) => isLive(version, this.#startedMs))
      expired += values.length - live.length
      const wanted = reviveSeconds === undefined ? live : values
      if (wanted.length > 0) keys.push({ bucket: into ?? bucket, key, versions: wanted })
    }
    return { keys, expired }
  }

  async #planBuckets(buckets: Survey['buckets']): Promise<void> {
    const { job } = this.#context
    const destination = this.#destination
    const { into, prefix, properties: isAskedFor = false } = this.#request
    await retryTransient(job, async () => destination.checkReady())
    await this.#source.catchUp()
    for (const [original, saved] of buckets) {
      const name = into ?? original
      const generation = destination.generationOf(name)
      const plan = await planProperties({ job, destination, prefix, isAskedFor }, name, saved)
      this.#planned.set(name, { plan, generation })
    }
  }

  async #restoreProperties(): Promise<void> {
    const { job } = this.#context
    const { dryRun } = this.#request
    for (const [name, bucket] of this.#planned) {
      const { apply, properties } = bucket.plan
      if (apply === null) continue
      if (!dryRun) await retryTransient(job, apply)
      // A new type has raised the generation.
      bucket.generation = this.#destination.generationOf(name)
      const verb = dryRun ? 'would get' : 'gets'
      job.note(`bucket ${JSON.stringify(name)} ${verb} ${JSON.stringify(properties)}`)
    }
  }

  #plannedBucket(name: string): RestoredBucket {
    const bucket = this.#planned.get(name)
    assert(bucket !== undefined, 'a restore writes only to buckets that it has planned')
    return bucket
  }

  /** Fails the job if the bucket was dropped, because the drop has deleted the keys that were restored so far. */
  #checkNotDropped(name: string): void {
    if (this.#destination.generationOf(name) === this.#plannedBucket(name).generation) return
    throw backupFailed(
      `bucket ${JSON.stringify(name)} was dropped or given another type during the restore`
    )
  }

  /** Makes the second pass, which writes the keys. Returns the reader, with the damage that it has found. */
  async #restoreKeys(manifest: BackupManifest): Promise<BackupReader> {
    const { job } = this.#context
    const { ifAbsent, dryRun } = this.#request
    const hasManyKeys = job.counts.keys >= keysPerComparison * this.#source.ring().partitions
    // With `ifAbsent`, each key is read, because a client may write it after the comparison.
    const comparesTrees = hasManyKeys && !ifAbsent && !dryRun
    const wasEmpty = comparesTrees ? findEmptyLeaves(this.#source, job) : null
    const window = new WriteWindow(this.#context, (key) => this.#restoreKey(key, wasEmpty))
    return new BackupReader(this.#context, manifest)
      .read((rows) => window.add(this.#selectKeys(rows).keys))
      .finally(() => window.drain())
  }

  async #restoreKey(key: BackedUpKey, wasEmpty: EmptyLeafTest | null): Promise<void> {
    const { job } = this.#context
    try {
      // A failed attempt may have left a version on some replicas, which the next one must find and supersede.
      const wasWritten = await retryTransient(job, (retries) =>
        this.#attemptWrite(key, retries === 0 ? wasEmpty : null)
      )
      if (wasWritten) job.counts.restored++
      else job.counts.skipped++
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
  async #attemptWrite(key: BackedUpKey, wasEmpty: EmptyLeafTest | null): Promise<boolean> {
    const { dryRun, ifAbsent = false } = this.#request
    const { properties } = this.#plannedBucket(key.bucket).plan
    const isKnownAbsent = await wasEmpty?.(key, properties.type)
    this.#checkNotDropped(key.bucket)
    const revived = this.#revive(key)
    if (dryRun) {
      const hasValue = await this.#destination.rehearse(revived, properties)
      return !hasValue || !ifAbsent
    }
    const set = (read: SetOptions['read']) =>
      this.#destination.set(revived, { ifAbsent, read, type: properties.type })
    if (isKnownAbsent) return set('none')
    return this.#isRepeat ? set('all').catch(() => set('quorum')) : set('quorum')
  }

  /** Gives the expired values of a key the time to live that the request names, if it names one. */
  #revive(key: BackedUpKey): BackedUpKey {
    const { reviveSeconds } = this.#request
    if (reviveSeconds === undefined) return key
    const nowMs = this.#destination.nowMs()
    // A stored version that never expires has the time 0.
    const expiresAtMs = reviveSeconds === 0 ? 0 : nowMs + 1000 * reviveSeconds
    const versions = key.versions.map((one) => (isLive(one, nowMs) ? one : { ...one, expiresAtMs }))
    return { ...key, versions }
  }
}

/** Returns the properties of the buckets whose properties differed from the default. */
function savedPropertiesOf({ buckets }: BackupManifest): Map<string, SavedProperties> {
  const saved = new Map<string, SavedProperties>()
  for (const { name, properties } of buckets) {
    if (!isDeepStrictEqual(properties, defaultSavedProperties)) saved.set(name, properties)
  }
  return saved
}

/** Returns the values of a row, including expired ones. A document counts as one value. An expired one has its last state before the expiry. */
function valuesOf(row: Versions, nowMs: number): Versions {
  if (!row.some(isState)) return row.filter(({ tombstone }) => !tombstone)
  const endMs = Math.max(...sharedExpiries(row).values().map(expiryOf))
  return joinForRestore(row, Math.min(nowMs, endMs - 1))
}
