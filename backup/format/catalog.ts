import { type FolderListing, hasFile } from '../target/target.ts'
import type { Archive } from './archive.ts'
import {
  bytesOfPacks,
  listBackupIds,
  readBackupManifest,
  type Summary,
  type Unreadable
} from './manifest.ts'
import type { PackFile } from './pack.ts'

/**
 * The part of a manifest that a catalog keeps. Its size is small and bounded, because a target can hold many manifests.
 */
export interface CatalogEntry
  extends Omit<Summary, 'format' | 'partitions' | 'buckets' | 'tornBuckets' | 'packs'> {
  /** The size of all its packs. */
  readonly bytes: number
  /** The first of its packs that are marked as damaged, or that an inventory finds missing. */
  readonly badPacks: readonly string[]
}

/** The backups of a target, oldest first. */
export interface Catalog {
  readonly backups: readonly CatalogEntry[]
  readonly unreadable: readonly Unreadable[]
}

/** A catalog that has been compared with the files in `packs`. */
export interface Inventory extends Catalog {
  readonly packs: FolderListing
  /** The files in `packs` that a readable manifest names. */
  readonly usedPacks: ReadonlySet<string>
}

const badPacksMax = 20
const namedBucketsMax = 100
const formatWithIntents = 4

/** Reads all manifests of a target, one at a time. It does not list the packs. Errors: `backup_failed`. */
export async function readCatalog(archive: Archive): Promise<Catalog> {
  return readEntries(archive, await listBackupIds(archive), () => true)
}

/** Like `readCatalog`, but it also finds the missing and the unused packs. */
export async function readInventory(archive: Archive): Promise<Inventory> {
  // The ids come first, so the listing of the packs is not older than any manifest.
  const ids = await listBackupIds(archive)
  const packs = await archive.target.list('packs')
  const usedPacks = new Set<string>()
  const catalog = await readEntries(archive, ids, ({ name, bytes }) => {
    if (packs.has(name)) usedPacks.add(name)
    return hasFile(packs, name, bytes)
  })
  return { ...catalog, packs, usedPacks }
}

/** `isPresent` is called for every pack of every readable manifest. */
async function readEntries(
  archive: Archive,
  ids: readonly string[],
  isPresent: (pack: PackFile) => boolean
): Promise<Catalog> {
  const damaged = await archive.target.list('damaged')
  const backups: CatalogEntry[] = []
  const unreadable: Unreadable[] = []
  for (const id of ids) {
    archive.signal.throwIfAborted()
    const manifest = await readBackupManifest(archive, id)
    if ('problem' in manifest) {
      unreadable.push(manifest)
      continue
    }
    const { release, cluster, startedMs, finishedMs, missingNodes, rows, addedBytes, packs } =
      manifest
    const badPacks = packs
      .filter((pack) => !isPresent(pack) || damaged.has(pack.name))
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
  return { backups, unreadable }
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

/** Warns of the buckets, or of the wanted one, in which the backup may hold a part of an atomic write. Null if there are none. */
export function describeTorn(summary: Summary, wanted?: string): string | null {
  const { id, format, buckets, tornBuckets } = summary
  // Release 0.5.0 has atomic writes, but its backups do not record them.
  const consistent = buckets.filter(({ properties }) => properties.type === 'consistent')
  const all = tornBuckets ?? (format < formatWithIntents ? [] : consistent.map(({ name }) => name))
  const torn = all.filter((name) => wanted === undefined || name === wanted)
  if (torn.length === 0) return null
  const names = torn.slice(0, namedBucketsMax).map((name) => JSON.stringify(name))
  const more = torn.length > names.length ? ` and ${torn.length - names.length} more` : ''
  const cause = tornBuckets
    ? 'Such writes may have run during the backup'
    : 'Its release did not record whether any ran during the backup'
  return `backup ${id} may hold only a part of an atomic write (a transaction) in ${torn.length === 1 ? 'bucket' : 'the buckets'} ${names.join(', ')}${more}. ${cause}. A restore of ${torn.length === 1 ? 'that bucket' : 'those buckets'} needs --allow-torn. For a backup in which each is whole, pause the writers of those keys while \`anneal backup create\` runs`
}
