import { isDeepStrictEqual } from 'node:util'
import { assert } from '../../core/assert.ts'
import { AnnealError, type ErrorCode } from '../../core/errors.ts'
import { joinForRestore } from '../../storage/documents/document-versions.ts'
import { ballotAt } from '../../storage/versions/acceptance.ts'
import { expiryOf, isState, sharedExpiries } from '../../storage/versions/lifetime.ts'
import { isLive, type Versions } from '../../storage/versions/version.ts'
import { describeIncomplete, isGood, readCatalog } from '../format/catalog.ts'
import type { BackupManifest, SavedProperties } from '../format/manifest.ts'
import { type Pin, readPins, removePins, writePin } from '../target/pins.ts'
import { backupFailed } from '../target/target.ts'
import { type BackedUpKey, BackupReader, findBackups, openBackup } from './backup-reader.ts'
import { retryTransient, type SetOptions } from './destination.ts'
import { type EmptyLeafTest, findEmptyLeaves } from './empty-leaves.ts'
import type { RestoreOptions } from './restore-options.ts'
import { type BucketPlan, defaultSavedProperties, planProperties } from './restore-properties.ts'
import { WriteWindow } from './write-window.ts'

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

interface RestoreRun extends RestoreOptions {
  readonly planned: Map<string, RestoredBucket>
  /** Values that have expired by this time are left out or revived. Both passes over the backup use it. */
  readonly startedMs: number
  /** Whether an earlier restore into this cluster is unfinished. */
  isRepeat: boolean
}

/**
 * Writes the values of a backup as new versions. It deletes nothing, and can be repeated. It reads the whole backup first,
 * and plans every bucket, so that damage and unfit buckets are found before anything is written. Errors: `backup_failed`.
 */
export async function restoreBackup(options: RestoreOptions): Promise<void> {
  const { archive, job, request, destination, source } = options
  const planned = new Map<string, RestoredBucket>()
  const run = { ...options, planned, startedMs: destination.nowMs(), isRepeat: false }
  const { dryRun, bucket, into = bucket } = request
  job.enter('checking')
  const manifest = await chooseBackup(run)
  job.backup = manifest.id
  await checkComplete(run, manifest)
  const { buckets, ballot } = await survey(run, manifest)
  await planBuckets(run, buckets)
  const pin = { backup: manifest.id, clusterId: destination.clusterId() }
  if (!dryRun) {
    run.isRepeat = (await ownPins(run)).length > 0
    // The target may be read-only.
    await writePin(archive.target, destination.nowMs(), pin).catch(() => {})
    job.enter('restoring')
    await retryTransient(job, () => destination.beginEra(ballot, into))
  }
  await restoreProperties(run)
  const reader = await restoreKeys(run, manifest)
  await source.catchUp()
  for (const name of planned.keys()) checkNotDropped(run, name)
  checkIntact(run, manifest, reader)
  if (job.counts.failed > 0) throw backupFailed(`this cluster refused ${job.counts.failed} keys`)
  // The restore has succeeded, even if the target is read-only.
  if (!dryRun) await removePins(archive.target, destination.nowMs(), pin).catch(() => {})
}

async function planBuckets(
  run: RestoreRun,
  buckets: ReadonlyMap<string, SavedProperties>
): Promise<void> {
  const { job, destination, source, request, planned } = run
  await retryTransient(job, async () => destination.checkReady())
  await source.catchUp()
  for (const [original, saved] of buckets) {
    const name = request.into ?? original
    const generation = destination.generationOf(name)
    const plan = await planProperties(run, name, saved)
    planned.set(name, { ...plan, generation })
  }
}

async function restoreProperties({
  job,
  request: { dryRun },
  planned,
  destination
}: RestoreRun): Promise<void> {
  for (const [name, bucket] of planned) {
    if (bucket.apply === null) continue
    if (!dryRun) await retryTransient(job, bucket.apply)
    bucket.generation = destination.generationOf(name)
    const verb = dryRun ? 'would get' : 'gets'
    job.note(`bucket ${JSON.stringify(name)} ${verb} ${JSON.stringify(bucket.properties)}`)
  }
}

/** Returns the planned properties of a bucket. Errors: `backup_failed` after a drop, which has taken the keys so far. */
function checkNotDropped({ planned, destination }: RestoreRun, name: string): SavedProperties {
  const bucket = planned.get(name)
  assert(bucket !== undefined, 'a restore writes only to buckets that it has planned')
  if (destination.generationOf(name) === bucket.generation) return bucket.properties
  throw backupFailed(
    `bucket ${JSON.stringify(name)} was dropped or given another type during the restore`
  )
}

/** Reads the backup and counts its keys. Returns the saved properties of the buckets that the request concerns, and the highest ballot. */
async function survey(run: RestoreRun, manifest: BackupManifest) {
  const { job, request } = run
  const { bucket, prefix, skipDamaged, reviveSeconds, dryRun } = request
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
  const checked = await new BackupReader(run, manifest).read(async (rows) => {
    hasBucket ||= rows.some((row) => row.bucket === bucket)
    for (const { versions } of rows) ballot = Math.max(ballot, versions[0]?.acceptance?.ballot ?? 0)
    const { keys, expired } = selectKeys(run, rows)
    job.counts.keys += keys.length
    job.counts.expired += expired
    for (const key of keys) {
      const name = bucket ?? key.bucket
      buckets.set(name, saved.get(name) ?? defaultSavedProperties)
    }
  })
  job.counts.rows = checked.rows
  if (!skipDamaged) checkIntact(run, manifest, checked)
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
  else if (keys === 0) job.note('no key matches; if they were deleted, choose an earlier --backup')
  return { buckets, ballot }
}

async function checkComplete(
  { archive, job, request }: RestoreRun,
  manifest: BackupManifest
): Promise<void> {
  if (manifest.missingNodes.length === 0) return
  if (request.allowIncomplete) return job.note(describeIncomplete(manifest))
  const { backups } = await readCatalog(archive)
  const good = backups.findLast((one) => isGood(one) && one.cluster.id === manifest.cluster.id)
  const instead = good === undefined ? '' : `, or choose the complete --backup ${good.id}`
  throw backupFailed(
    `${describeIncomplete(manifest)}; nothing was restored. Accept it with --allow-incomplete${instead}`
  )
}

async function chooseBackup(run: RestoreRun): Promise<BackupManifest> {
  const { archive, request } = run
  const ids = await findBackups(archive, request.backup)
  const manifest = await openBackup(archive, ids.at(-1) ?? '')
  if (request.backup !== undefined) return manifest
  // The schedule may have backed up what an interrupted restore had written so far.
  const unfinished = (await ownPins(run)).find(({ backup }) => backup !== manifest.id)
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

/** Returns the pins of the unfinished restores into this cluster. */
async function ownPins({ archive, destination }: RestoreRun): Promise<Pin[]> {
  const pins = await readPins(archive.target, destination.nowMs())
  return pins.filter(({ clusterId }) => clusterId === destination.clusterId())
}

function checkIntact(
  { job, request }: RestoreRun,
  manifest: BackupManifest,
  { problems, rows }: BackupReader
): void {
  if (problems.size === 0) return
  for (const problem of problems) job.problem(problem)
  const lost = `backup ${manifest.id} is damaged: ${Math.max(0, manifest.rows - rows)} of ${manifest.rows} rows cannot be read`
  if (request.skipDamaged || job.counts.restored > 0) throw backupFailed(lost)
  throw backupFailed(
    `${lost}; nothing was restored. Choose another --backup, or restore the rest with --skip-damaged`
  )
}

/** Picks the requested keys, gives them their new bucket and only the wanted values, and counts the expired values. */
function selectKeys(
  { request, startedMs }: RestoreRun,
  rows: readonly BackedUpKey[]
): { keys: BackedUpKey[]; expired: number } {
  const { bucket: only, prefix = '', into, reviveSeconds } = request
  let expired = 0
  const keys = rows.flatMap(({ bucket, key, versions }) => {
    if ((only ?? bucket) !== bucket || !key.startsWith(prefix)) return []
    const values = valuesOf(versions, startedMs)
    const live = values.filter((version) => isLive(version, startedMs))
    expired += values.length - live.length
    const wanted = reviveSeconds === undefined ? live : values
    return wanted.length === 0 ? [] : [{ bucket: into ?? bucket, key, versions: wanted }]
  })
  return { keys, expired }
}

async function restoreKeys(run: RestoreRun, manifest: BackupManifest): Promise<BackupReader> {
  const { job, source, request } = run
  const { partitions } = source.ring()
  // With `ifAbsent`, each key is read, because a client may write it after the comparison.
  const { ifAbsent, dryRun } = request
  const compares = !ifAbsent && !dryRun && job.counts.keys >= keysPerComparison * partitions
  const wasEmpty = compares ? findEmptyLeaves(source, job) : null
  const window = new WriteWindow(run, (key) => restoreKey(run, key, wasEmpty))
  return new BackupReader(run, manifest)
    .read((rows) => window.add(selectKeys(run, rows).keys))
    .finally(() => window.drain())
}

async function restoreKey(
  run: RestoreRun,
  key: BackedUpKey,
  wasEmpty: EmptyLeafTest | null
): Promise<void> {
  const { job } = run
  try {
    // A failed attempt may have left a version on some replicas, which the next one must find and supersede.
    const isNew = await retryTransient(job, (isFirst) =>
      attemptWrite(run, key, isFirst ? wasEmpty : null)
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
async function attemptWrite(
  run: RestoreRun,
  key: BackedUpKey,
  wasEmpty: EmptyLeafTest | null
): Promise<boolean> {
  const { request, destination } = run
  const isKnownAbsent = await wasEmpty?.(key, checkNotDropped(run, key.bucket).type)
  const { dryRun = false, ifAbsent = false } = request
  const properties = checkNotDropped(run, key.bucket)
  const revived = revive(run, key)
  if (dryRun) return !((await destination.rehearse(revived, properties)) && ifAbsent)
  const set = (read: SetOptions['read']) =>
    destination.set(revived, { ifAbsent, read, type: properties.type })
  if (isKnownAbsent) return set('none')
  return run.isRepeat ? set('all').catch(() => set('quorum')) : set('quorum')
}

function revive(
  { request: { reviveSeconds }, destination }: RestoreRun,
  key: BackedUpKey
): BackedUpKey {
  if (reviveSeconds === undefined) return key
  const nowMs = destination.nowMs()
  const expiresAtMs = reviveSeconds === 0 ? 0 : nowMs + 1000 * reviveSeconds
  const versions = key.versions.map((one) => (isLive(one, nowMs) ? one : { ...one, expiresAtMs }))
  return { ...key, versions }
}

/** The values of a row, including expired ones. A document is one value, as it is now or as it was just before its expiry. */
function valuesOf(row: Versions, nowMs: number): Versions {
  if (!row.some(isState)) return row.filter(({ tombstone }) => !tombstone)
  const endMs = Math.max(...sharedExpiries(row).values().map(expiryOf))
  return joinForRestore(row, Math.min(nowMs, endMs - 1))
}
