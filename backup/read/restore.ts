import { isDeepStrictEqual } from 'node:util'
import { assert } from '../../core/assert.ts'
import { toHex } from '../../core/bytes.ts'
import { hash128 } from '../../core/hash.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import { ballotAt } from '../../storage/versions/acceptance.ts'
import type { ClusterSource } from '../create/cluster-source.ts'
import { describeIncomplete, describeTorn, isGood, readCatalog } from '../format/catalog.ts'
import { mayBeBackupKey } from '../format/encryption.ts'
import type { BackupManifest, SavedProperties } from '../format/manifest.ts'
import type { BackupJobContext } from '../job-context.ts'
import type { ArchiveAccess } from '../open-archive.ts'
import { type Pin, pinMs, readPins, removePins, writePin } from '../target/pins.ts'
import { backupFailed } from '../target/target.ts'
import { describeMismatch, findBackups, openBackup, rangeEnd, rangeStart } from './backup-reader.ts'
import { type Destination, retryTransient } from './destination.ts'
import { type BucketPlan, defaultSavedProperties, planProperties } from './restore-properties.ts'
import type { RestoreRequest } from './restore-request.ts'
import { type RestoreMembers, SharedPasses } from './shared-passes.ts'
import { bucketDroppedMeanwhile, fingerprintOf, type RestoreOrder } from './slice-worker.ts'

/** The cluster as a restore uses it. It compares trees through `source`, writes to `destination`, and gives `access` to the members. */
interface RestoredCluster {
  readonly source: ClusterSource
  readonly destination: Destination
  readonly members: RestoreMembers
  readonly access: ArchiveAccess
}

/** A bucket that the restore writes to. Its generation must last until the restore has ended. */
interface RestoredBucket {
  readonly plan: BucketPlan
  generation: number
}

/** Comparing the trees of a partition costs about as much as reading this many keys. */
const keysPerComparison = 32
/** A backup with fewer rows is restored in a moment, so its restore is neither shared nor resumed. */
const sharedRowsMin = 1000
const pinRenewalMs = pinMs / 7

/**
 * Writes the values of a backup as new versions. It deletes nothing, and can be repeated. A first pass reads what it will
 * restore, and every bucket is planned, so that damage and unfit buckets are found before anything is written. Errors: `backup_failed`.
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
  readonly #members: RestoreMembers
  readonly #access: ArchiveAccess
  readonly #request: RestoreRequest
  /** The buckets that the restore writes to, by their names in this cluster. */
  readonly #planned = new Map<string, RestoredBucket>()
  /** Monotonic. */
  readonly #sinceMs: number
  /** This run, as the record of its progress names it. */
  #run = { name: '', startedMs: 0 }

  constructor(context: BackupJobContext, cluster: RestoredCluster, request: RestoreRequest) {
    this.#context = context
    this.#source = cluster.source
    this.#destination = cluster.destination
    this.#members = cluster.members
    this.#access = cluster.access
    this.#request = request
    this.#sinceMs = cluster.members.clock.monotonic()
  }

  async run(): Promise<void> {
    const { archive, job } = this.#context
    const destination = this.#destination
    const { dryRun, bucket, into } = this.#request
    job.enter('checking')
    const manifest = await this.#chooseBackup()
    job.backup = manifest.id
    await this.#checkComplete(manifest)
    const tornNote = describeTorn(manifest, bucket)
    if (tornNote !== null) job.note(tornNote)
    await this.#source.catchUp()
    const order = this.#orderOf(manifest)
    const resumed = this.#resumedCursors(order)
    const cursors = resumed ?? Array<number>(order.ranges).fill(rangeStart)
    const startedMs = Math.max(
      Math.floor(order.startedMs),
      (this.#members.progress()?.startedMs ?? 0) + 1
    )
    this.#run = { name: this.#progressName(order), startedMs }
    const passes = new SharedPasses(
      this.#context,
      this.#source,
      this.#members,
      manifest,
      cursors,
      this.#checkCurrent
    )
    const { buckets, ballot } = await this.#survey(manifest, passes, order, resumed !== null)
    await this.#planBuckets(buckets)
    this.#checkCurrent()
    const pin = { backup: manifest.id, clusterId: destination.clusterId() }
    const isRepeat = !dryRun && (resumed !== null || (await this.#ownPins()).length > 0)
    if (!dryRun) {
      // The pin keeps retention from deleting the backup. The restore goes on without it, because the target may be read-only.
      await writePin(archive.target, destination.nowMs(), pin).catch(() => {})
      job.enter('restoring')
      await retryTransient(job, () => destination.beginEra(ballot, into ?? bucket))
    }
    if (resumed !== null && this.#run.name !== this.#progressName(order))
      throw backupFailed('a bucket was dropped or given another type during the restore')
    await this.#restoreProperties()
    this.#run.name = this.#progressName(order)
    const save = this.#saver(order, pin)
    await passes.write({ ...order, writes: this.#writesOf(isRepeat) }, save)
    await this.#source.catchUp()
    for (const [one, { generation }] of this.#planned)
      if (destination.generationOf(one) !== generation) throw bucketDroppedMeanwhile(one)
    this.#checkIntact(manifest, passes)
    if (job.counts.failed > 0) throw backupFailed(`this cluster refused ${job.counts.failed} keys`)
    if (dryRun) return
    await save([])
    // The restore has succeeded, even if the target is read-only.
    await removePins(archive.target, destination.nowMs(), pin).catch(() => {})
  }

  /**
   * Ends a run that another may have replaced. Without this:
   *
   * 1. The node of a restore is frozen, and the operator finishes the restore through another node.
   * 2. The applications start and write.
   * 3. The node wakes, and replaces their values with those of the backup.
   */
  readonly #checkCurrent = (): void => {
    const latest = this.#members.progress()
    if (latest?.name === this.#run.name && latest.startedMs > this.#run.startedMs)
      throw backupFailed('a later run of this restore has taken over')
    if (this.#members.wasPausedSince(this.#sinceMs))
      throw backupFailed(
        'this node was paused for so long that another one may have finished the restore'
      )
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

  #orderOf(manifest: BackupManifest): RestoreOrder {
    const isSmall = manifest.rows < sharedRowsMin || this.#request.onlyKey !== undefined
    const leaves = manifest.partitions * leavesPerPartition
    return {
      job: this.#context.job.id,
      access: this.#access,
      backup: manifest.id,
      fingerprint: fingerprintOf(manifest),
      request: this.#request,
      startedMs: this.#destination.nowMs(),
      ranges: isSmall ? 1 : Math.min(leaves, this.#source.ring().partitions),
      writes: null
    }
  }

  /**
   * Names what a restore writes, so that only the same restore resumes it. The name covers the generations of the buckets,
   * because a drop deletes the keys of the finished ranges.
   */
  #progressName({ fingerprint, ranges }: RestoreOrder): string {
    const { bucket, prefix, into, ifAbsent = false, reviveSeconds } = this.#request
    const generations = this.#source
      .describe()
      .buckets.filter(({ name, generation }) => generation > 0 && name === (into ?? bucket ?? name))
      .map(({ name, generation }) => [name, generation])
    const parts = [fingerprint, ranges, bucket, prefix, into, ifAbsent, reviveSeconds, generations]
    return toHex(hash128(Buffer.from(JSON.stringify(parts))))
  }

  /** Returns how far an interrupted run of this restore has come in each range, or null if this one begins anew. */
  #resumedCursors(order: RestoreOrder): readonly number[] | null {
    const { startAfresh } = this.#request
    const progress = this.#members.progress()
    if (startAfresh || progress?.name !== this.#progressName(order)) return null
    if (order.startedMs - progress.savedMs > pinMs || progress.cursors.length !== order.ranges)
      return null
    const finished = progress.cursors.filter((cursor) => cursor === rangeEnd).length
    this.#context.job.note(
      `this continues an interrupted restore, which has finished ${finished} of ${order.ranges} ranges; --start-afresh writes its keys again`
    )
    return progress.cursors
  }

  /** Returns the function that records the progress of the second pass, and renews the pin. */
  #saver({ ranges }: RestoreOrder, pin: Pin) {
    let pinnedMs = this.#destination.nowMs()
    return async (cursors: readonly number[]): Promise<void> => {
      if (this.#request.dryRun) return
      const nowMs = Math.floor(this.#destination.nowMs())
      if (ranges > 1) await this.#members.saveProgress({ ...this.#run, savedMs: nowMs, cursors })
      if (nowMs - pinnedMs < pinRenewalMs) return
      pinnedMs = nowMs
      await writePin(this.#context.archive.target, nowMs, pin).catch(() => {})
    }
  }

  /** Makes the first pass, which counts the requested keys. Returns the saved properties of their buckets, and the highest ballot. */
  async #survey(
    manifest: BackupManifest,
    passes: SharedPasses,
    order: RestoreOrder,
    isResumed: boolean
  ) {
    const { job } = this.#context
    const { bucket, prefix, onlyKey, skipDamaged } = this.#request
    const found = await passes.survey(order)
    const hasReadAll = !isResumed && onlyKey === undefined
    if (hasReadAll && passes.damage.size === 0 && job.counts.rows !== manifest.rows)
      passes.damage.add(describeMismatch(manifest))
    if (!hasReadAll) job.counts.rows = manifest.rows
    if (!skipDamaged) this.#checkIntact(manifest, passes)
    const saved = savedPropertiesOf(manifest)
    if (bucket !== undefined && !isResumed && passes.damage.size === 0) {
      // The message does not quote the key, which may be a wrong key of the encryption.
      if (onlyKey !== undefined && job.counts.keys + job.counts.expired === 0) {
        const orElse = mayBeBackupKey(onlyKey)
          ? '. If it is the key of the encryption, it does not fit this backup'
          : ''
        throw backupFailed(
          `backup ${manifest.id} has no value for that key in bucket ${JSON.stringify(bucket)}; if it was deleted, choose an earlier --backup${orElse}`
        )
      }
      if (!found.hasBucket && !saved.has(bucket))
        throw backupFailed(`backup ${manifest.id} has no bucket ${JSON.stringify(bucket)}`)
    }
    if (job.counts.expired > 0 || (!isResumed && passes.damage.size === 0))
      this.#noteExpiredOrNoKeys()
    // A request for whole buckets also concerns those that have properties and no keys.
    const keyless =
      prefix || onlyKey ? [] : [...saved.keys()].filter((one) => one === (bucket ?? one))
    const buckets = new Map(
      [...keyless, ...found.buckets].map((name) => [
        name,
        saved.get(name) ?? defaultSavedProperties
      ])
    )
    return { buckets, ballot: Math.max(found.ballot, ballotAt(manifest.finishedMs)) }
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

  /** Fails the job if a pass has found damage, and records each damaged file as a problem. */
  #checkIntact({ id, rows }: BackupManifest, { damage }: SharedPasses): void {
    const { job } = this.#context
    if (damage.size === 0) return
    for (const problem of damage) job.problem(problem)
    const unread = rows - job.counts.rows
    const lost = `backup ${id} is damaged${unread > 0 ? `: ${unread} of ${rows} rows cannot be read` : ''}`
    if (this.#request.skipDamaged || job.counts.restored > 0) throw backupFailed(lost)
    throw backupFailed(
      `${lost}; nothing was restored. Choose another --backup, or restore the rest with --skip-damaged`
    )
  }

  async #planBuckets(buckets: ReadonlyMap<string, SavedProperties>): Promise<void> {
    const { job } = this.#context
    const destination = this.#destination
    const { into, onlyKey, prefix = onlyKey, properties: isAskedFor = false } = this.#request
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

  #writesOf(isRepeat: boolean): RestoreOrder['writes'] {
    const { ifAbsent, dryRun } = this.#request
    const { keys } = this.#context.job.counts
    const hasManyKeys = keys >= keysPerComparison * this.#source.ring().partitions
    const buckets = [...this.#planned]
      .map(([name, { generation, plan }]) => ({ name, generation, properties: plan.properties }))
      .filter(
        (one) => one.generation > 0 || !isDeepStrictEqual(one.properties, defaultSavedProperties)
      )
    // With `ifAbsent`, each key is read, because a client may write it after the comparison.
    return { buckets, isRepeat, comparesTrees: hasManyKeys && !ifAbsent && !dryRun }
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
