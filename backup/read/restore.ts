import { isDeepStrictEqual } from 'node:util'
import { assert } from '../../core/assert.ts'
import { hash128 } from '../../core/hash.ts'
import { leavesPerPartition } from '../../core/limits.ts'
import { amount, names } from '../../core/wording.ts'
import { ballotAt } from '../../storage/versions/acceptance.ts'
import type { ClusterSource } from '../create/cluster-source.ts'
import { describeIncomplete, describeTorn, isGood, readCatalog } from '../format/catalog.ts'
import { mayBeBackupKey } from '../format/encryption.ts'
import type { BackupManifest, SavedProperties } from '../format/manifest.ts'
import type { BackupJobContext } from '../job-context.ts'
import type { ArchiveAccess } from '../open-archive.ts'
import { type Pin, pinMs, readPins, unfinishedIn, writePin } from '../target/pins.ts'
import { backupFailed } from '../target/target.ts'
import { describeMismatch, findBackups, openBackup, rangeStart } from './backup-reader.ts'
import { type Destination, retryTransient } from './destination.ts'
import { leaseMs, type RestoreLease } from './restore-lease.ts'
import type { RestoreOrder, RestoreRequest } from './restore-order.ts'
import { type BucketPlan, defaultSavedProperties, planProperties } from './restore-properties.ts'
import { type RestoreMembers, type RestoreProgress, SharedPasses } from './shared-passes.ts'
import { bucketDroppedMeanwhile, fingerprintOf } from './slice-worker.ts'
import {
  mayAddCounters,
  repeats,
  type UnfinishedRestore,
  unfinishedRestoreOf,
  unfinishedRestoresMax
} from './unfinished-restores.ts'

/** The cluster as a restore uses it. It compares trees through `source`, writes to `destination`, and gives `access` to the members. */
interface RestoredCluster {
  readonly source: ClusterSource
  readonly destination: Destination
  readonly members: RestoreMembers
  readonly access: ArchiveAccess
  readonly lease: RestoreLease
}

/** A bucket that the restore writes to. Its generation must last until the restore has ended. */
interface RestoredBucket {
  readonly plan: BucketPlan
  generation: number
}

/** Comparing the trees of a partition costs about as much as reading this many keys. */
const keysPerComparison = 32
/** A backup with fewer rows for each partition is restored in a moment, so its restore is neither shared nor resumed. */
const sharedRowsMin = 4
const pinRenewalMs = pinMs / 7

/**
 * Writes the values of a backup as new versions. It deletes nothing, and can be repeated. A first pass reads what it will
 * restore, and every bucket is planned, so that damage, keys beyond the limits and unfit buckets are found before anything is written. Errors: `backup_failed`.
 */
export async function restoreBackup(
  context: BackupJobContext,
  cluster: RestoredCluster,
  request: RestoreRequest
): Promise<void> {
  const restore = new Restore(context, cluster, request)
  if (request.dryRun) return restore.run()
  await cluster.lease.hold(() => restore.runAndForget())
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
  /** See `RestoreLease.writableUntilMs`. A dry run needs no lease. */
  readonly #writableUntilMs: () => number
  /** The names of the pins that the end of this restore removes. */
  readonly #pins: string[] = []
  /** This run, as the record of its progress names it. Null until the backup is chosen. */
  #run: Pick<RestoreProgress, 'name' | 'startedMs'> | null = null
  /** The interrupted restores of documents. This run is among them while it writes, and stays so after a cancel. */
  #unfinished: readonly UnfinishedRestore[] = []

  constructor(context: BackupJobContext, cluster: RestoredCluster, request: RestoreRequest) {
    this.#context = context
    this.#source = cluster.source
    this.#destination = cluster.destination
    this.#members = cluster.members
    this.#access = cluster.access
    this.#request = request
    const { clock } = context.job.ports
    this.#writableUntilMs = request.dryRun
      ? () => clock.monotonic() + leaseMs
      : cluster.lease.writableUntilMs
  }

  /**
   * Runs the restore, and then forgets its progress and its pin, unless it has failed or its node is stopping. After a cancel, the
   * applications may change the restored keys, so the next restore must write them again.
   */
  async runAndForget(): Promise<void> {
    const { job } = this.#context
    try {
      await this.run()
      await retryTransient(job, () => this.#forget())
    } catch (thrown) {
      const note = () =>
        job.note('the cancel has reached no majority, so run the next restore with --start-afresh')
      if (job.signal.aborted && !job.isInterrupted) await this.#forget().catch(note)
      throw thrown
    }
  }

  async run(): Promise<void> {
    const { archive, job } = this.#context
    const destination = this.#destination
    const { dryRun, bucket, into } = this.#request
    job.enter('checking')
    const pins = await readPins(archive.target, destination.nowMs())
    const unfinished = unfinishedIn(pins, destination.clusterId())
    const manifest = await this.#chooseBackup(unfinished)
    job.backup = manifest.id
    for (const pin of pins)
      if (pin.isExpired || (unfinished.includes(pin) && pin.backup === manifest.id))
        this.#pins.push(pin.name)
    await this.#checkComplete(manifest)
    this.#checkWhole(manifest)
    await this.#source.catchUp()
    const order = this.#orderOf(manifest)
    this.#unfinished = this.#members.progress()?.unfinished ?? []
    this.#beginRun(order)
    const resumed = this.#resumedProgress(order)
    const cursors = resumed?.cursors ?? Array<number>(order.ranges).fill(rangeStart)
    const passes = new SharedPasses(
      this.#context,
      this.#source,
      this.#members,
      manifest,
      cursors,
      this.#writableUntilMs
    )
    const { buckets, ballot } = await this.#survey(manifest, passes, order, resumed !== null)
    await this.#planBuckets(buckets)
    const needsAllReplicas = this.#checkCounters(manifest.id)
    if (!dryRun) {
      await this.#pin(manifest.id)
      job.enter('restoring')
      await this.#withinLease(() => destination.beginEra(ballot, into ?? bucket))
    }
    if (resumed !== null && resumed.name !== this.#progressName(order))
      throw backupFailed('a bucket was dropped or given another type during the restore')
    await this.#restoreProperties()
    // A new type changes the name of the progress.
    this.#beginRun(order)
    const isRepeat = !dryRun && (resumed !== null || unfinished.length > 0)
    const own = this.#asUnfinished(manifest.id)
    const others = this.#unfinished.filter((one) => !repeats(own, one))
    if (this.#documentBuckets.length > 0)
      this.#unfinished = [...others, own].slice(-unfinishedRestoresMax)
    const save = this.#saver(order, resumed?.keys ?? 0)
    await retryTransient(job, () => save(cursors, 0))
    await passes.write({ ...order, writes: this.#writesOf({ isRepeat, needsAllReplicas }) }, save)
    await this.#source.catchUp()
    for (const [one, { generation }] of this.#planned)
      if (destination.generationOf(one) !== generation) throw bucketDroppedMeanwhile(one)
    this.#checkIntact(manifest, passes)
    if (job.counts.failed > 0)
      throw backupFailed(`this cluster refused ${amount(job.counts.failed, 'key')}`)
    this.#unfinished = others
  }

  #withinLease(change: () => Promise<unknown>): Promise<unknown> {
    return retryTransient(this.#context.job, () => {
      this.#writableUntilMs()
      return change()
    })
  }

  /** Keeps retention from deleting the backup. The restore goes on without a pin, because the target may be read-only. */
  async #pin(backup: string): Promise<void> {
    const { archive, job } = this.#context
    await writePin(archive.target, job.nowMs(), backup, this.#destination.clusterId()).then(
      (name) => this.#pins.push(name),
      () => {}
    )
  }

  /** Errors: `quorum_unavailable`. */
  async #forget(): Promise<void> {
    const { target } = this.#context.archive
    for (const name of this.#pins.splice(0)) await target.remove(`locks/${name}`).catch(() => {})
    await this.#saveProgress([], 0)
  }

  /** Opens the requested backup, or else the newest. It refuses to guess if the newest may be the wrong one. */
  async #chooseBackup(pins: readonly Pin[]): Promise<BackupManifest> {
    const { archive } = this.#context
    const wanted = this.#request.backup
    const id = (await findBackups(archive, wanted)).at(-1)
    assert(id !== undefined, 'findBackups returns at least one id')
    const manifest = await openBackup(archive, id)
    if (wanted !== undefined) return manifest
    // The schedule may have backed up what an interrupted restore had written so far.
    const unfinished = pins.find(({ backup }) => backup !== manifest.id)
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
      `the target holds backups of several clusters; choose with --backup ${manifest.id} or --backup ${other.id}, which have ${manifest.rows} and ${other.rows} rows`
    )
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

  /** Refuses a backup that may hold a part of a transaction in the requested buckets, unless the request accepts that. */
  #checkWhole(manifest: BackupManifest): void {
    const { bucket, onlyKey, allowTorn } = this.#request
    const torn = onlyKey === undefined ? describeTorn(manifest, bucket) : null
    if (torn === null) return
    if (!allowTorn) throw backupFailed(`nothing was restored, because ${torn}`)
    this.#context.job.note(torn)
  }

  #orderOf(manifest: BackupManifest): RestoreOrder {
    const { partitions } = this.#source.ring()
    const isSmall =
      manifest.rows < sharedRowsMin * partitions || this.#request.onlyKey !== undefined
    const leaves = manifest.partitions * leavesPerPartition
    return {
      job: this.#context.job.id,
      access: this.#access,
      backup: manifest.id,
      fingerprint: fingerprintOf(manifest),
      request: this.#request,
      startedMs: this.#destination.nowMs(),
      ranges: isSmall ? 1 : Math.min(leaves, partitions),
      writes: null
    }
  }

  /**
   * Names what a restore writes, so that only the same restore resumes it. The name covers the generations of the buckets,
   * because a drop deletes the keys of the finished ranges.
   */
  #progressName({ fingerprint, ranges }: RestoreOrder): string {
    const { bucket, prefix, into, reviveSeconds } = this.#request
    const generations = this.#source
      .describe()
      .buckets.filter(({ name, generation }) => generation > 0 && name === (into ?? bucket ?? name))
      .map(({ name, generation }) => [name, generation])
    const parts = [fingerprint, ranges, bucket, prefix, into, reviveSeconds, generations]
    return hash128(Buffer.from(JSON.stringify(parts))).toHex()
  }

  /** A restore with `ifAbsent` is never resumed. It is meant to fill gaps, and a key that it has written may be missing again. */
  #isResumable({ ranges }: RestoreOrder): boolean {
    return ranges > 1 && !this.#request.ifAbsent
  }

  /** Every run replaces the record of the run before it. So only the very next restore can resume one, and never one of days later. */
  #beginRun(order: RestoreOrder): void {
    const latestMs = this.#members.progress()?.startedMs ?? 0
    const startedMs = Math.max(Math.floor(order.startedMs), latestMs + 1)
    this.#run = { name: this.#progressName(order), startedMs }
  }

  /** Returns the progress of an interrupted run of this restore, and counts its keys as skipped. Null if this run begins anew. */
  #resumedProgress(order: RestoreOrder): RestoreProgress | null {
    const { job } = this.#context
    const progress = this.#members.progress()
    if (this.#request.startAfresh || !this.#isResumable(order)) return null
    if (!progress?.keys || progress.name !== this.#run?.name) return null
    if (order.startedMs - progress.savedMs > pinMs || progress.cursors.length !== order.ranges)
      return null
    job.counts.keys += progress.keys
    job.counts.skipped += progress.keys
    job.note(
      `this continues an interrupted restore, and skips the ${amount(progress.keys, 'key')} that it has written, even if they were changed or deleted since; --start-afresh writes them again`
    )
    return progress
  }

  /** Returns the function that renews the pin and records the progress of the second pass. `earlierKeys` are those of earlier runs. */
  #saver(order: RestoreOrder, earlierKeys: number) {
    const { job } = this.#context
    let pinnedMs = job.nowMs()
    return async (cursors: readonly number[], keys: number): Promise<void> => {
      if (this.#request.dryRun) return
      if (job.nowMs() - pinnedMs >= pinRenewalMs) {
        pinnedMs = job.nowMs()
        await this.#pin(order.backup)
      }
      if (this.#isResumable(order)) await this.#saveProgress(cursors, earlierKeys + keys)
      else await this.#saveProgress([rangeStart], 0)
    }
  }

  async #saveProgress(cursors: readonly number[], keys: number): Promise<void> {
    if (this.#run === null) return
    this.#writableUntilMs()
    const savedMs = Math.floor(this.#destination.nowMs())
    const unfinished = this.#unfinished
    await this.#members.saveProgress({ ...this.#run, savedMs, cursors, keys, unfinished })
  }

  /** Returns whether a replica may hold counters of another backup. Errors: `backup_failed` if so, while a member is out of reach. */
  #checkCounters(backup: string): boolean {
    const destination = this.#destination
    const own = this.#asUnfinished(backup)
    for (const name of this.#documentBuckets) {
      // A bucket that gets the type only now begins a new generation.
      if (destination.propertiesOf(name).type !== 'crdt') continue
      const generationMs = destination.generationMsOf(name)
      const other = this.#unfinished.find((one) => mayAddCounters(one, own, name, generationMs))
      if (other === undefined) continue
      const absent = this.#members.outOfReach()
      if (absent.length === 0) return true
      throw backupFailed(
        `a restore of backup ${other.backup} into bucket ${JSON.stringify(name)} was interrupted, and its counters would be added to those of this backup if a member that is down or slow holds them: ${names(absent)}. Nothing was restored. Try again when no member is down or slow, or repeat that restore with its options first, or choose another bucket with --into, or drop the bucket, which deletes its keys`
      )
    }
    return false
  }

  get #documentBuckets(): string[] {
    return [...this.#planned].flatMap(([name, { plan }]) =>
      plan.properties.type === 'crdt' ? name : []
    )
  }

  /** Describes this run. The node that has begun a generation may have had a clock that is ahead of this one. */
  #asUnfinished(backup: string): UnfinishedRestore {
    const destination = this.#destination
    const times = this.#documentBuckets.map((name) => destination.generationMsOf(name))
    return unfinishedRestoreOf(
      backup,
      this.#request,
      Math.ceil(Math.max(destination.nowMs(), ...times))
    )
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
    if (job.counts.failed > 0) {
      throw backupFailed(
        `this cluster would refuse ${amount(job.counts.failed, 'key')}; nothing was restored. Raise its limits or choose another bucket, as the problems say, or restore the rest with --skip-damaged`
      )
    }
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
    const hasNoMatch = job.counts.keys + job.counts.expired === 0
    if (prefix && hasNoMatch && !isResumed && passes.damage.size === 0) {
      throw backupFailed(
        `no key in backup ${manifest.id} has that prefix; if they were deleted, choose an earlier --backup`
      )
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
      if (!dryRun) await this.#withinLease(apply)
      // A new type has raised the generation.
      bucket.generation = this.#destination.generationOf(name)
      const verb = dryRun ? 'would get' : 'gets'
      job.note(`bucket ${JSON.stringify(name)} ${verb} ${JSON.stringify(properties)}`)
    }
  }

  #writesOf(reads: { isRepeat: boolean; needsAllReplicas: boolean }): RestoreOrder['writes'] {
    const { ifAbsent, dryRun } = this.#request
    const { keys } = this.#context.job.counts
    const hasManyKeys = keys >= keysPerComparison * this.#source.ring().partitions
    const buckets = [...this.#planned]
      .map(([name, { generation, plan }]) => ({ name, generation, properties: plan.properties }))
      .filter(
        (one) => one.generation > 0 || !isDeepStrictEqual(one.properties, defaultSavedProperties)
      )
    // With `ifAbsent`, each key is read, because a client may write it after the comparison.
    return { buckets, ...reads, comparesTrees: hasManyKeys && !ifAbsent && !dryRun }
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
