import type { Archive } from './archive.ts'
import {
  bytesOfPacks,
  listBackupIds,
  readBackupManifest,
  type Summary,
  type Unreadable
} from './manifest.ts'

/**
 * The part of a manifest that a catalog keeps. Its size is small and bounded, because a target can hold many manifests.
 */
export interface CatalogEntry extends Omit<Summary, 'format' | 'partitions' | 'buckets' | 'packs'> {
  /** The size of all its packs. */
  readonly bytes: number
  /** The first of its packs that are missing or marked as damaged. */
  readonly badPacks: readonly string[]
}

/** The backups of a target, oldest first. */
export interface Catalog {
  readonly backups: readonly CatalogEntry[]
  readonly unreadable: readonly Unreadable[]
  /** The files in `packs` that no readable manifest names. */
  readonly unusedPacks: ReadonlySet<string>
}

const badPacksMax = 20

/** Reads all manifests of a target, one at a time. Errors: `backup_failed`. */
export async function readCatalog(archive: Archive): Promise<Catalog> {
  // The ids come first, so the listing of the packs is not older than any manifest.
  const ids = await listBackupIds(archive)
  const files = await archive.target.list('packs')
  const damaged = await archive.target.list('damaged')
  const backups: CatalogEntry[] = []
  const unreadable: Unreadable[] = []
  const unusedPacks = new Set(files.keys())
  for (const id of ids) {
    archive.signal.throwIfAborted()
    const manifest = await readBackupManifest(archive, id)
    if ('problem' in manifest) {
      unreadable.push(manifest)
      continue
    }
    const { release, cluster, startedMs, finishedMs, missingNodes, rows, addedBytes, packs } =
      manifest
    for (const { name } of packs) unusedPacks.delete(name)
    const badPacks = packs
      .filter(({ name, bytes }) => files.get(name) !== bytes || damaged.has(name))
      .slice(0, badPacksMax)
      .map(({ name }) => name)
    const bytes = bytesOfPacks(packs)
    backups.push({
      id,
      release,
      cluster,
      startedMs,
      finishedMs,
      missingNodes,
      rows,
      addedBytes,
      bytes,
      badPacks
    })
  }
  return { backups, unreadable, unusedPacks }
}

/** Whether the backup is complete and not known to be damaged. */
export function isGood({ missingNodes, badPacks }: CatalogEntry): boolean {
  return missingNodes.length === 0 && badPacks.length === 0
}

/** Says what an incomplete backup lacks. */
export function describeIncomplete({
  id,
  missingNodes
}: Pick<Summary, 'id' | 'missingNodes'>): string {
  return `backup ${id} is incomplete: it may lack acknowledged writes, because ${missingNodes.join(', ')} could not be read`
}
