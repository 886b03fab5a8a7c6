import { forEachAtOnce } from '../../core/waiting.ts'
import { numberOf } from '../format/archive.ts'
import { type CatalogEntry, type Inventory, isGood, readInventory } from '../format/catalog.ts'
import { packNamePattern } from '../format/pack.ts'
import { partialSuffix } from '../target/directory-target.ts'
import { pinDays, readPins } from '../target/pins.ts'
import { type FilePath, filesAtOnce, type Target } from '../target/target.ts'
import type { BackupRun } from './backup-run.ts'
import { notKept } from './retention-rule.ts'

const versionedNote =
  'the bucket is versioned, so the deleted files still take their space: give it a lifecycle rule that expires noncurrent versions and removes expired delete markers'

/** Deletes the backups that are not kept, then the files that no backup needs. Returns what remains. */
export async function cleanUp(run: BackupRun, found: Inventory): Promise<Inventory> {
  const { archive, source, lock, job } = run
  const { keep } = run.choices
  const { target } = archive
  // Retention leaves the backups of other clusters alone, because this one may be their empty replacement.
  const clusterId = source.describe().cluster.id
  const own = found.backups.filter(({ cluster }) => cluster.id === clusterId)
  const expired = keep === undefined ? [] : await expiredAmong(run, own, keep)
  if (expired.length > 0) await lock.confirm()
  for (const { id } of expired) {
    await target.remove(`manifests/${id}`)
    job.removed.push(id)
  }
  const inventory = expired.length > 0 ? await readInventory(archive) : found
  const unused = await unusedFiles(target, inventory)
  if (unused.length > 0) await lock.confirm()
  await forEachAtOnce(unused.values(), filesAtOnce, async (path) => {
    job.signal.throwIfAborted()
    await target.remove(path)
  })
  if (target.keepsDeleted) job.note(versionedNote)
  return unused.length === 0 ? inventory : { ...inventory, packs: await target.list('packs') }
}

/**
 * Returns the backups that retention deletes. A backup that is incomplete or known to be damaged does not take the
 * place of a good one.
 */
async function expiredAmong(
  { archive: { target }, job }: BackupRun,
  own: readonly CatalogEntry[],
  keep: string
): Promise<CatalogEntry[]> {
  const spare = new Set(notKept(own.filter(isGood), keep))
  const expired = notKept(own, keep).filter((one) => spare.has(one) || !isGood(one))
  const pins = await readPins(target, job.nowMs())
  const pinned = new Set(pins.flatMap(({ backup, isExpired }) => (isExpired ? [] : backup)))
  for (const { id } of expired.filter(({ id }) => pinned.has(id))) {
    job.note(
      `backup ${id} is kept for up to ${pinDays} days, because a restore of it is unfinished`
    )
  }
  return expired.filter(({ id }) => !pinned.has(id))
}

/**
 * Returns the files that no backup needs. No later run uses them, even if it takes the lock while they are being
 * deleted: a run builds only on the previous backup and on the packs with its own number.
 */
async function unusedFiles(
  target: Target,
  { backups, unreadable, packs, usedPacks }: Inventory
): Promise<FilePath[]> {
  const newest = numberOf(backups.at(-1)?.id ?? '0')
  // An unreadable manifest may need any pack up to its number.
  const oldest = numberOf(unreadable.at(-1)?.id ?? '0') + 1
  const isUnused = (name: string) =>
    packNamePattern.test(name) &&
    !usedPacks.has(name) &&
    numberOf(name) >= oldest &&
    numberOf(name) <= newest
  const paths: FilePath[] = []
  for (const folder of ['packs', 'damaged', 'manifests'] as const) {
    for (const name of (folder === 'packs' ? packs : await target.list(folder)).keys()) {
      const isPartial = /^\d{6,12}-\w+\./.test(name) && name.endsWith(partialSuffix)
      if (isPartial || isUnused(name)) paths.push(`${folder}/${name}`)
    }
  }
  return paths
}
