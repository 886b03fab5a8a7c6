import { mebi } from '../../core/limits.ts'
import { backupFailed } from '../target/target.ts'

/** The size at which a pack of a small backup is closed. */
export const packBytesMin = 16 * mebi
const growthMax = 8
/** The largest share of `storage.memory` for one pack. A run has three in memory, and as many may await their collection. */
const packShareMax = 1 / 32
const packsPerStep = 4096
/** A summary has room for these packs and the buckets. They hold 4 TB at the smallest size, and over 30 TB at the largest. */
export const manifestPacksMax = 250_000
/** The most files that backups may add up to in a target. A listing holds all their names in memory. */
const targetMax = { packs: 2 ** 19, manifests: 50_000 }

/** Returns the factor by which the next pack is larger than `packBytesMin`, in a backup that has this many already. */
export function packGrowth(packs: number, memoryBytes: number): number {
  const affordable = Math.max(1, Math.floor((memoryBytes * packShareMax) / packBytesMin))
  return Math.min(growthMax, affordable, 1 + Math.floor(packs / packsPerStep))
}

/** Returns the number of packs in a full backup of this size. */
export function packsFor(bytes: number, memoryBytes: number): number {
  let packs = 1
  for (let left = bytes; left > packBytesMin; packs++)
    left -= packBytesMin * packGrowth(packs, memoryBytes)
  return packs
}

/** Refuses a backup of `newPacks` packs that would not fit a manifest or the target. Errors: `backup_failed`. */
export function checkRoom(
  { name, packs, manifests }: typeof targetMax & { readonly name: string },
  newPacks: number
): void {
  if (newPacks > manifestPacksMax) {
    throw backupFailed(
      `the cluster is too large for a backup, whatever --keep says: it needs about ${newPacks} packs, and the limit is ${manifestPacksMax}; give this node a storage.memory of 4 GiB, which allows the largest packs, or take snapshots of the volumes instead`
    )
  }
  if (packs + newPacks <= targetMax.packs && manifests < targetMax.manifests) return
  throw backupFailed(
    `${name} has no room for another backup of about ${newPacks} packs: it has ${packs} of at most ${targetMax.packs} packs, and ${manifests} of at most ${targetMax.manifests} backups. Delete older backups with a stricter --keep or backup.keep, or use a new target`
  )
}
