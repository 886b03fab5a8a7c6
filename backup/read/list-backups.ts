import { badPacksOf, bytesOfPacks, readCatalog } from '../format/manifest.ts'
import type { Archive } from '../format/pack.ts'

/** Describes the backups of a target, oldest first. It reads no pack, but finds the missing ones. */
export async function listBackups(archive: Archive) {
  const { backups, unreadable } = await readCatalog(archive)
  const files = await archive.target.list('packs')
  const damaged = await archive.target.list('damaged')
  return {
    target: archive.target.name,
    encrypted: archive.envelope.isEncrypted,
    backups: backups.map(({ id, cluster, release, rows, addedBytes, packs, ...times }) => ({
      id,
      startedAt: new Date(times.startedMs).toISOString(),
      finishedAt: new Date(times.finishedMs).toISOString(),
      cluster: cluster.name,
      clusterId: cluster.ids[0] ?? '',
      release,
      rows,
      bytes: bytesOfPacks(packs),
      addedBytes,
      badPacks: badPacksOf({ packs }, files, damaged)
    })),
    problems: unreadable.map(({ problem }) => problem)
  }
}

export type BackupList = Awaited<ReturnType<typeof listBackups>>
