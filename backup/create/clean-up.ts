import { shareClusterId } from '../../server/cluster/cluster-identity.ts'
import { badPacksOf, type Catalog, type Summary } from '../format/manifest.ts'
import { numberOf, packNamePattern } from '../format/pack.ts'
import type { Job } from '../job.ts'
import { partialSuffix } from '../target/directory.ts'
import type { TargetLock } from '../target/lock.ts'
import { pinDays, readPins } from '../target/pins.ts'
import type { FilePath, Target } from '../target/target.ts'
import { notKept } from './keep-rule.ts'

export interface CleanUp {
  readonly target: Target
  readonly lock: TargetLock
  readonly job: Job
  /** Retention leaves the backups of other clusters alone: this one may be their empty replacement. */
  readonly cluster: Summary['cluster']
  readonly keep: string | null
}

export function isSameCluster(a: Summary['cluster'], b: Summary['cluster']): boolean {
  return shareClusterId(a.ids, b.ids)
}

/** Deletes the backups that are not kept, then the files that no backup needs. Returns the remaining backups. */
export async function cleanUp(
  options: CleanUp,
  { backups, unreadable }: Catalog
): Promise<Catalog> {
  const { target, lock, job, cluster, keep } = options
  const own = backups.filter((backup) => isSameCluster(backup.cluster, cluster))
  const expired = keep === null ? [] : await expiredAmong(options, own, keep)
  const kept = backups.filter((backup) => !expired.includes(backup))
  const unused = await unusedFiles(target, { backups: kept, unreadable })
  if (expired.length + unused.length > 0) await lock.confirm()
  for (const { id } of expired) {
    await target.remove(`manifests/${id}`)
    job.removed.push(id)
  }
  for (const path of unused) {
    job.signal.throwIfAborted()
    await target.remove(path)
  }
  return { backups: kept, unreadable }
}

/** A backup that is known to be damaged does not take the place of an intact one. */
async function expiredAmong({ target, job }: CleanUp, own: readonly Summary[], keep: string) {
  const [files, damaged] = [await target.list('packs'), await target.list('damaged')]
  const intact = own.filter((backup) => badPacksOf(backup, files, damaged).length === 0)
  const spare = notKept(intact, keep)
  const expired = notKept(own, keep).filter((one) => spare.includes(one) || !intact.includes(one))
  const pinned = new Set((await readPins(target)).map(({ backup }) => backup))
  for (const { id } of expired.filter(({ id }) => pinned.has(id))) {
    job.note(
      `backup ${id} is kept for up to ${pinDays} days, because a restore of it is unfinished`
    )
  }
  return expired.filter(({ id }) => !pinned.has(id))
}

/**
 * No later run uses these files, even one that takes the lock while they are being deleted: a run builds only on the
 * previous backup and on the packs with its own number.
 */
async function unusedFiles(target: Target, { backups, unreadable }: Catalog): Promise<FilePath[]> {
  const used = new Set(backups.flatMap(({ packs }) => packs.map(({ name }) => name)))
  const newest = numberOf(backups.at(-1)?.id ?? '0')
  // An unreadable manifest may need any pack up to its number.
  const oldest = numberOf(unreadable.at(-1)?.id ?? '0') + 1
  const isUnused = (name: string) =>
    packNamePattern.test(name) &&
    !used.has(name) &&
    numberOf(name) >= oldest &&
    numberOf(name) <= newest
  const paths: FilePath[] = []
  for (const folder of ['packs', 'damaged', 'manifests'] as const) {
    for (const name of (await target.list(folder)).keys()) {
      const isPartial = /^\d{6,12}-\w+\./.test(name) && name.endsWith(partialSuffix)
      if (isPartial || isUnused(name)) paths.push(`${folder}/${name}`)
    }
  }
  return paths
}
