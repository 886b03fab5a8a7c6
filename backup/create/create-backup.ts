import { messageOf } from '../../core/errors.ts'
import { forEachAtOnce } from '../../core/waiting.ts'
import { firstGeneration } from '../../storage/rows/stored-bucket.ts'
import { type Archive, numberOf } from '../format/archive.ts'
import {
  type Catalog,
  describeIncomplete,
  describeTorn,
  type Inventory,
  readInventory
} from '../format/catalog.ts'
import {
  type BackupManifest,
  backupFormat,
  backupId,
  backupNumberMax,
  bytesOfPacks,
  listBackupIds,
  missingNodesMax,
  readBackupManifest,
  type Summary,
  writeBackupManifest
} from '../format/manifest.ts'
import type { Job } from '../job.ts'
import { type BackupJobContext, pace } from '../job-context.ts'
import { checkNotVanished } from '../known-targets.ts'
import { BackupReader, openBackup } from '../read/backup-reader.ts'
import { backupFailed, hasFile } from '../target/target.ts'
import { TargetLock } from '../target/target-lock.ts'
import type { BackupChoices, BackupRun } from './backup-run.ts'
import { checkRoom, manifestPacksMax, packsFor } from './capacity.ts'
import { cleanUp } from './clean-up.ts'
import { PackWriter } from './pack-writer.ts'
import { PartitionCopy } from './partition-copy.ts'
import { StoredLeaves } from './stored-leaves.ts'
import { TornBuckets } from './torn-buckets.ts'

const partitionsAtOnce = 6

/** Writes one backup. It holds every write that was acknowledged before the job began. Errors: `backup_failed`. */
export async function createBackup(
  { archive, job, courtesy }: BackupJobContext,
  { source, knownTargets }: Pick<BackupRun, 'source' | 'knownTargets'>,
  choices: BackupChoices
): Promise<void> {
  const { target } = archive
  // This check comes before the lock, because taking the lock would create the directory of a vanished target.
  if (!choices.startAfresh) {
    const known = knownTargets.get(target.name)
    const ids = await listBackupIds(archive)
    checkNotVanished(target.name, known, ids.length)
  }
  const onWait = (node: string) => {
    job.reason = `node ${node} is writing a backup to this target, or was stopped while it did`
  }
  const clusterId = source.describe().cluster.id
  await TargetLock.hold(target, { clusterId, nodeId: source.selfId, job, onWait }, (lock) =>
    writeBackup({ archive, job, courtesy, source, knownTargets, choices, lock })
  )
}

async function writeBackup(run: BackupRun): Promise<void> {
  const { archive, job, knownTargets, choices } = run
  const { catalog, newPacks } = await prepareTarget(run)
  job.enter('copying')
  const manifest = await copyCluster(run, catalog, newPacks)
  await commit(run, manifest)
  knownTargets.set(archive.target.name, {
    backup: manifest.id,
    isEncrypted: archive.envelope.isEncrypted
  })
  const tornNote = describeTorn(manifest)
  if (tornNote !== null) job.note(tornNote)
  if (choices.verify) await readBack(run, manifest)
  job.enter('cleaning')
  await tryCleanUp(run, await readInventory(archive))
  if (manifest.missingNodes.length === 0) return
  throw backupFailed(`${describeIncomplete(manifest)}; run the command again when they are back`)
}

/** Checks and cleans the target. Returns its backups, and the number of packs that the new one may add. */
async function prepareTarget(run: BackupRun): Promise<{ catalog: Catalog; newPacks: number }> {
  const { archive, source } = run
  const found = await readInventory(archive)
  checkTarget(run, found)
  // Cleaning first lets a stricter rule make room in a full target.
  const { backups, unreadable, packs } = await tryCleanUp(run, found)
  const { cluster } = source.describe()
  const previousBytes = backups.findLast((one) => one.cluster.id === cluster.id)?.bytes ?? 0
  const newPacks = packsFor((await source.estimateBytes()) || previousBytes, source.memoryBytes)
  const manifests = backups.length + unreadable.length
  checkRoom({ name: archive.target.name, packs: packs.size, manifests }, newPacks)
  return { catalog: { backups, unreadable }, newPacks }
}

/** Deletes old files, and returns what remains. A failure becomes a note, because it does not harm the new backup. */
function tryCleanUp(run: BackupRun, found: Inventory): Promise<Inventory> {
  return cleanUp(run, found).catch((thrown: unknown) => {
    run.job.note(`old files were not deleted: ${messageOf(thrown)}`)
    return found
  })
}

/** Refuses a target that has another key or has lost its backups, and notes the lesser faults. Errors: `backup_failed`. */
function checkTarget(run: BackupRun, { backups, unreadable }: Catalog): void {
  const { archive, source, job, knownTargets, choices } = run
  const { name } = archive.target
  // A forgotten key must not add a plain backup to an encrypted target.
  const foreign = unreadable.findLast(({ isKeyMismatch }) => isKeyMismatch)
  if (foreign !== undefined && backups.length === 0) {
    throw backupFailed(
      `${name}/${foreign.problem}. All backups of a target have the same key, so another key needs a new target`
    )
  }
  for (const { problem } of unreadable) job.note(`${problem}; delete it to free its packs`)
  const known = choices.startAfresh ? null : knownTargets.get(name)
  const { id: clusterId } = source.describe().cluster
  const own = [...backups.filter(({ cluster }) => cluster.id === clusterId), ...unreadable]
  checkNotVanished(name, known, own.length)
  if (known !== null && own.every(({ id }) => numberOf(id) < numberOf(known.backup))) {
    job.note(`backup ${known.backup}, the latest that this cluster wrote to ${name}, is not there`)
  }
}

/** Writes the packs of a new backup, and returns the manifest that is yet to be committed. */
async function copyCluster(
  run: BackupRun,
  catalog: Catalog,
  newPacks: number
): Promise<BackupManifest> {
  const { archive, source, job, choices } = run
  const { partitions } = source.ring()
  const backupNumber = nextBackupNumber(archive, catalog)
  // The id has the current time, not the job's start. Otherwise a stalled run that began in the same second would
  // overwrite this manifest, and then delete it.
  const id = backupId(backupNumber, job.nowMs())
  const stored = new StoredLeaves(partitions)
  const previous = choices.full ? null : await previousOf(run, catalog)
  await stored.load(run, previous, backupNumber, manifestPacksMax - newPacks)
  await source.catchUp()
  const bucketsAtStart = source.describe().buckets
  const torn = new TornBuckets(source)
  const missingNodes = await copyPartitions(run, stored, torn, backupNumber)
  // The buckets are described last. Otherwise the backup would keep a part of a bucket that was dropped meanwhile.
  await source.catchUp()
  const { release, cluster, buckets } = source.describe()
  noteDroppedBuckets(job, bucketsAtStart, buckets)
  const tornBuckets = await torn.among(buckets, job.signal)
  const { packs, packOfLeaf, rows } = stored.toManifest()
  job.counts.rows = rows
  return {
    format: backupFormat,
    id,
    release,
    cluster,
    buckets,
    tornBuckets,
    startedMs: job.startedMs,
    finishedMs: job.nowMs(),
    missingNodes: [...missingNodes].sort().slice(0, missingNodesMax),
    partitions,
    addedBytes: bytesOfPacks(packs.filter(({ name }) => numberOf(name) === backupNumber)),
    packs,
    packOfLeaf,
    rows
  }
}

function nextBackupNumber({ target }: Archive, { backups, unreadable }: Catalog): number {
  const numbers = [...backups, ...unreadable].map(({ id }) => numberOf(id))
  const next = Math.max(0, ...numbers) + 1
  if (next <= backupNumberMax) return next
  throw backupFailed(
    `${target.name}/manifests has a file with the number ${backupNumberMax}; delete it`
  )
}

/** Copies all partitions into packs. Returns the nodes that could not be read, and may hold writes which the backup lacks. */
async function copyPartitions(
  run: BackupRun,
  stored: StoredLeaves,
  torn: TornBuckets,
  backupNumber: number
): Promise<ReadonlySet<string>> {
  const { source, job, choices } = run
  const { partitions } = source.ring()
  const packs = new PackWriter(run, stored, backupNumber)
  const missingNodes = new Set<string>()
  const allowsIncomplete = choices.allowIncomplete === true
  const shared = { source, job, stored, packs, torn, missingNodes, allowsIncomplete }
  let done = 0
  try {
    await forEachAtOnce(Array(partitions).keys(), partitionsAtOnce, async (partition) => {
      await new PartitionCopy(shared, partition).run()
      done++
      job.advance(done / partitions)
      job.counts.rows = stored.rows
    })
  } catch (thrown) {
    // The next run continues from these leaves.
    await packs.flush().catch(() => {})
    throw thrown
  }
  await packs.flush()
  return missingNodes
}

function noteDroppedBuckets(job: Job, before: Summary['buckets'], after: Summary['buckets']): void {
  const generations = new Map(before.map(({ name, generation }) => [name, generation]))
  for (const { name, generation } of after) {
    if (generation === (generations.get(name) ?? firstGeneration.number)) continue
    job.note(
      `bucket ${JSON.stringify(name)} was dropped or given another type during the backup, which therefore has none of its earlier keys`
    )
  }
}

/** Returns this cluster's latest backup, or null if there is none to build on. */
async function previousOf(
  { archive, source }: BackupRun,
  { backups }: Catalog
): Promise<BackupManifest | null> {
  const { cluster } = source.describe()
  const previous = backups.findLast((backup) => backup.cluster.id === cluster.id)
  if (previous === undefined) return null
  const manifest = await readBackupManifest(archive, previous.id)
  return 'problem' in manifest ? null : manifest
}

/** Writes the manifest, but only while all its packs exist and no other run can delete them. */
async function commit({ archive, lock, job }: BackupRun, manifest: BackupManifest): Promise<void> {
  const { target } = archive
  const names = new Set(manifest.packs.map(({ name }) => name))
  const files = await target.list('packs', (name) => names.has(name))
  const lost = manifest.packs.find(({ name, bytes }) => !hasFile(files, name, bytes))
  if (lost !== undefined) {
    throw backupFailed(`${target.name}/packs/${lost.name} has vanished; run the command again`)
  }
  job.signal.throwIfAborted()
  await lock.confirm()
  try {
    job.counts.bytes += await writeBackupManifest(archive, manifest)
    // The manifest is read back, because one that exceeds the limits of the reader could never be restored.
    await openBackup(archive, manifest.id)
    await lock.confirm()
  } catch (thrown) {
    await target.remove(`manifests/${manifest.id}`).catch(() => {})
    throw thrown
  }
  job.backup = manifest.id
}

/**
 * Reads back the packs that a new backup has added, and only the indexes of the others. The reader marks a damaged pack,
 * so the next run stores its leaves again.
 */
async function readBack(context: BackupJobContext, manifest: BackupManifest): Promise<void> {
  const { archive, job } = context
  job.enter('checking')
  const reader = new BackupReader(context, await openBackup(archive, manifest.id))
  const names = manifest.packs.map(({ name }) => name)
  const reused = new Set(names.filter((name) => numberOf(name) !== numberOf(manifest.id)))
  const { problems } = await reader.read((_, bytes) => pace(context, bytes), reused)
  for (const problem of problems) job.problem(problem)
  if (problems.size === 0) return
  throw backupFailed(`backup ${manifest.id} is damaged; run the command again for an intact one`)
}
