import { messageOf } from '../../core/errors.ts'
import { type Catalog, describeIncomplete, readCatalog } from '../format/catalog.ts'
import {
  type BackupManifest,
  backupFormat,
  backupId,
  backupNumberMax,
  bytesOfPacks,
  listBackupIds,
  missingNodesMax,
  readBackupManifest,
  writeBackupManifest
} from '../format/manifest.ts'
import { numberOf } from '../format/pack.ts'
import { forEachAtOnce } from '../job.ts'
import { checkNotVanished } from '../known-targets.ts'
import { type BackupJobContext, BackupReader, openBackup, pace } from '../read/backup-reader.ts'
import { backupFailed } from '../target/target.ts'
import { TargetLock } from '../target/target-lock.ts'
import type { BackupRun } from './backup-run.ts'
import { cleanUp } from './clean-up.ts'
import { PackWriter } from './pack-writer.ts'
import { copyPartition } from './partition-copy.ts'
import { StoredLeaves } from './stored-leaves.ts'

const partitionsAtOnce = 6

/** Writes one backup. It holds every write that was acknowledged before the job began. Errors: `backup_failed`. */
export async function createBackup(options: Omit<BackupRun, 'lock'>): Promise<void> {
  const { archive, source, job, knownTargets, startAfresh } = options
  const { target } = archive
  // Taking the lock would create the directory.
  if (!startAfresh)
    checkNotVanished(
      target.name,
      knownTargets.get(target.name),
      (await listBackupIds(archive)).length
    )
  const onWait = (node: string) => {
    job.reason = `node ${node} is writing a backup to this target, or was stopped while it did`
  }
  const clusterId = source.describe().cluster.id
  await TargetLock.hold(
    target,
    { clusterId, nodeId: source.selfId, signal: job.signal, onWait },
    (lock) => write({ ...options, lock })
  )
}

async function write(run: BackupRun): Promise<void> {
  const { archive, job, knownTargets } = run
  const found = await readCatalog(archive)
  checkTarget(run, found)
  const clean = (catalog: Catalog) =>
    cleanUp(run, catalog).catch((thrown: unknown) => {
      job.note(`old files were not deleted: ${messageOf(thrown)}`)
      return catalog
    })
  // Cleaning first lets a stricter rule make room in a full target.
  const catalog = await clean(found)
  job.enter('copying')
  const manifest = await copy(run, catalog)
  await commit(run, manifest)
  knownTargets.set(archive.target.name, {
    backup: manifest.id,
    isEncrypted: archive.envelope.isEncrypted
  })
  if (run.verify) await readBack(run, manifest)
  job.enter('cleaning')
  await clean(await readCatalog(archive))
  if (manifest.missingNodes.length === 0) return
  throw backupFailed(`${describeIncomplete(manifest)}; run the command again when they are back`)
}

function checkTarget(run: BackupRun, { backups, unreadable }: Catalog): void {
  const { archive, source, job, knownTargets, startAfresh } = run
  const { name } = archive.target
  // A forgotten key must not add a plain backup to an encrypted target.
  const foreign = unreadable.findLast(({ isKeyMismatch }) => isKeyMismatch)
  if (foreign !== undefined && backups.length === 0) {
    throw backupFailed(
      `${name}/${foreign.problem}. All backups of a target have the same key, so another key needs a new target`
    )
  }
  for (const { problem } of unreadable) job.note(`${problem}; delete it to free its packs`)
  const known = startAfresh ? null : knownTargets.get(name)
  const { id: clusterId } = source.describe().cluster
  const own = [...backups.filter(({ cluster }) => cluster.id === clusterId), ...unreadable]
  checkNotVanished(name, known, own.length)
  if (known !== null && own.every(({ id }) => numberOf(id) < numberOf(known.backup))) {
    job.note(`backup ${known.backup}, the latest that this cluster wrote to ${name}, is not there`)
  }
}

async function copy(run: BackupRun, catalog: Catalog): Promise<BackupManifest> {
  const { archive, source, job } = run
  const { partitions } = source.ring()
  const numbers = [...catalog.backups, ...catalog.unreadable].map(({ id }) => numberOf(id))
  const backupNumber = Math.max(0, ...numbers) + 1
  if (backupNumber > backupNumberMax) {
    throw backupFailed(
      `${archive.target.name}/manifests has a file with the number ${backupNumberMax}; delete it`
    )
  }
  // The id has the current time, not the job's start. Otherwise a stalled run that began in the same second would
  // overwrite this manifest, and then delete it.
  const id = backupId(backupNumber, job.nowMs())
  const stored = new StoredLeaves(partitions)
  await stored.load(run, run.full ? null : await previousOf(run, catalog), backupNumber)
  const packs = new PackWriter(run, stored, backupNumber)
  const missing = new Set<string>()
  let done = 0
  await source.catchUp()
  const generations = new Map(source.describe().buckets.map((one) => [one.name, one.generation]))
  try {
    await forEachAtOnce(Array(partitions).keys(), partitionsAtOnce, async (partition) => {
      await copyPartition({ ...run, stored, packs, missingNodes: missing, partition })
      job.advance(++done / partitions)
      job.counts.rows = stored.rows
    })
  } catch (thrown) {
    // The next run continues from these leaves.
    await packs.flush().catch(() => {})
    throw thrown
  }
  await packs.flush()
  // The buckets are described last. Otherwise the backup would keep a part of a bucket that was dropped meanwhile.
  await source.catchUp()
  const description = source.describe()
  for (const { name, generation } of description.buckets) {
    if (generation === (generations.get(name) ?? 0)) continue
    job.note(
      `bucket ${JSON.stringify(name)} was dropped or given another type during the backup, which therefore has none of its earlier keys`
    )
  }
  const content = stored.toManifest()
  const addedBytes = bytesOfPacks(
    content.packs.filter(({ name }) => numberOf(name) === backupNumber)
  )
  job.counts.rows = content.rows

  return {
    format: backupFormat,
    id,
    ...description,
    startedMs: job.startedMs,
    finishedMs: job.nowMs(),
    missingNodes: [...missing].sort().slice(0, missingNodesMax),
    partitions,
    addedBytes,
    ...content
  }
}

/** Returns this cluster's latest backup, or null if there is none to build on. */
async function previousOf({ archive, source }: BackupRun, { backups }: Catalog) {
  const { cluster } = source.describe()
  const previous = backups.findLast((backup) => backup.cluster.id === cluster.id)
  const manifest = previous && (await readBackupManifest(archive, previous.id))
  return manifest === undefined || 'problem' in manifest ? null : manifest
}

/** Writes the manifest, but only while all its packs exist and no other run can delete them. */
async function commit({ archive, lock, job }: BackupRun, manifest: BackupManifest): Promise<void> {
  const { target } = archive
  const files = await target.list('packs')
  const lost = manifest.packs.find(({ name, bytes }) => files.get(name) !== bytes)
  if (lost !== undefined) {
    throw backupFailed(`${target.name}/packs/${lost.name} has vanished; run the command again`)
  }
  job.signal.throwIfAborted()
  await lock.confirm()
  try {
    job.counts.bytes += await writeBackupManifest(archive, manifest)
    // A manifest beyond the limits of the reader must not count.
    await openBackup(archive, manifest.id)
    await lock.confirm()
  } catch (thrown) {
    await target.remove(`manifests/${manifest.id}`).catch(() => {})
    throw thrown
  }
  job.backup = manifest.id
}

/** Reads a new backup back. The reader marks a damaged pack, so the next run stores its leaves again. */
async function readBack(options: BackupJobContext, manifest: BackupManifest): Promise<void> {
  const { archive, job } = options
  job.enter('checking')
  const reader = new BackupReader(options, await openBackup(archive, manifest.id))
  const { problems } = await reader.read((_, bytes) => pace(options, bytes))
  for (const problem of problems) job.problem(problem)
  if (problems.size === 0) return
  throw backupFailed(`backup ${manifest.id} is damaged; run the command again for an intact one`)
}
