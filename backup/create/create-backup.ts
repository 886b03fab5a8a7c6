import { messageOf } from '../../core/errors.ts'
import {
  backupId,
  bytesOfPacks,
  type Catalog,
  type Manifest,
  readCatalog,
  readManifest,
  writeManifest
} from '../format/manifest.ts'
import { type Archive, numberOf } from '../format/pack.ts'
import { forEachAtOnce } from '../job.ts'
import { BackupReader, openBackup, pace, type ReadOptions } from '../read/read-backup.ts'
import { TargetLock } from '../target/lock.ts'
import { backupFailed } from '../target/target.ts'
import { cleanUp, isSameCluster } from './clean-up.ts'
import type { ClusterSource } from './cluster-source.ts'
import { PackWriter } from './pack-writer.ts'
import { PartitionCopy } from './partition-copy.ts'
import { StoredLeaves } from './stored-leaves.ts'

export interface CreateOptions extends ReadOptions {
  readonly source: ClusterSource
  /** Null keeps all backups. */
  readonly keep: string | null
  /** Uses no pack of an earlier backup. */
  readonly full: boolean
  /** Reads the backup back before it counts, and before retention deletes an older one for it. */
  readonly verify: boolean
}

interface Run extends CreateOptions {
  readonly lock: TargetLock
}

const partitionsAtOnce = 6

/** Writes one backup. It holds every write that was acknowledged before the job began. Errors: `backup_failed`. */
export function createBackup(options: CreateOptions): Promise<void> {
  const { archive, source, job, keep } = options
  const { target } = archive
  const { cluster } = source.describe()
  const onWait = (node: string) => {
    job.reason = `node ${node} is writing a backup to this target, or was stopped while it did`
  }
  const owner = { clusterId: cluster.ids[0] ?? '', nodeId: source.selfId }
  return TargetLock.hold(target, { ...owner, signal: job.signal, onWait }, async (lock) => {
    const found = await readCatalog(archive)
    checkKey(archive, found)
    for (const { problem } of found.unreadable) job.note(`${problem}; delete it to free its packs`)
    // Cleaning first lets a stricter rule make room in a full target.
    const clean = (catalog: Catalog) =>
      cleanUp({ target, lock, job, cluster, keep }, catalog).catch((thrown: unknown) => {
        job.note(`old files were not deleted: ${messageOf(thrown)}`)
        return catalog
      })
    const catalog = await clean(found)
    job.enter('copying')
    const manifest = await copy({ ...options, lock }, catalog)
    await commit({ ...options, lock }, manifest)
    if (options.verify) await readBack(options, manifest)
    job.enter('cleaning')
    const backups = catalog.backups.filter(({ id }) => !job.removed.includes(id))
    await clean({ ...catalog, backups: [...backups, manifest] })
  })
}

/** A forgotten key must not add a plain backup to an encrypted target. */
function checkKey({ target }: Archive, { backups, unreadable }: Catalog): void {
  const foreign = unreadable.findLast(({ isKeyMismatch }) => isKeyMismatch)
  if (foreign === undefined || backups.length > 0) return
  throw backupFailed(`${target.name}/${foreign.problem}; all backups of a target have the same key`)
}

async function copy(run: Run, catalog: Catalog): Promise<Manifest> {
  const { archive, source, job, lock } = run
  const { partitions } = source.ring()
  const description = source.describe()
  const ids = [...catalog.backups, ...catalog.unreadable].map(({ id }) => numberOf(id))
  const backupNumber = Math.max(0, ...ids) + 1
  // Not the job's start: a stalled run that began in the same second would overwrite this manifest, and then delete it.
  const id = backupId(backupNumber, Date.now())
  const stored = new StoredLeaves(partitions)
  await stored.load(archive, run.full ? null : await previousOf(run, catalog), backupNumber, job)
  const beforeWrite = () => lock.confirm()
  const packs = new PackWriter({ archive, job, stored, backupNumber, partitions, beforeWrite })
  let done = 0
  try {
    await forEachAtOnce(Array(partitions).keys(), partitionsAtOnce, async (partition) => {
      await new PartitionCopy({ source, job, stored, packs }, partition).run()
      job.fraction = ++done / partitions
      job.counts.rows = stored.rows
    })
  } catch (thrown) {
    // The next run continues from these leaves.
    await packs.flush().catch(() => {})
    throw thrown
  }
  await packs.flush()
  const content = stored.toManifest()
  const addedBytes = bytesOfPacks(
    content.packs.filter(({ name }) => numberOf(name) === backupNumber)
  )
  job.counts.rows = content.rows
  const times = { startedMs: job.startedMs, finishedMs: Date.now() }
  return { format: 1, id, ...description, ...times, partitions, addedBytes, ...content }
}

async function previousOf({ archive, source }: Run, { backups }: Catalog) {
  const { cluster } = source.describe()
  const previous = backups.findLast((backup) => isSameCluster(backup.cluster, cluster))
  const manifest = previous && (await readManifest(archive, previous.id))
  return manifest === undefined || 'problem' in manifest ? null : manifest
}

/** Writes the manifest, but only while all its packs exist and no other run can delete them. */
async function commit({ archive, lock, job }: Run, manifest: Manifest): Promise<void> {
  const { target } = archive
  const files = await target.list('packs')
  const lost = manifest.packs.find(({ name, bytes }) => files.get(name) !== bytes)
  if (lost !== undefined) {
    throw backupFailed(`${target.name}/packs/${lost.name} has vanished; run the command again`)
  }
  job.signal.throwIfAborted()
  await lock.confirm()
  try {
    job.counts.bytes += await writeManifest(archive, manifest)
    await lock.confirm()
  } catch (thrown) {
    await target.remove(`manifests/${manifest.id}`).catch(() => {})
    throw thrown
  }
  job.backup = manifest.id
}

/** The reader marks a damaged pack, so the next run stores its leaves again. */
async function readBack(options: ReadOptions, manifest: Manifest): Promise<void> {
  const { archive, job } = options
  job.enter('checking')
  const reader = new BackupReader(options, await openBackup(archive, manifest.id))
  const { problems } = await reader.read((_, bytes) => pace(options, bytes))
  for (const problem of problems) job.problem(problem)
  if (problems.size === 0) return
  throw backupFailed(`backup ${manifest.id} is damaged; run the command again for an intact one`)
}
