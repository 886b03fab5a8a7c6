import { isoTime } from '../../core/wording.ts'
import { readCatalog } from '../format/catalog.ts'
import type { Archive } from '../format/pack.ts'

/** Describes the backups of a target, oldest first. It reads no pack, but finds the missing ones. */
export async function listBackups(archive: Archive) {
  const { backups, unreadable } = await readCatalog(archive)
  return {
    target: archive.target.name,
    encrypted: archive.envelope.isEncrypted,
    backups: backups.map(
      ({ cluster, startedMs, finishedMs, missingNodes, badPacks, ...figures }) => ({
        ...figures,
        startedAt: isoTime(startedMs),
        finishedAt: isoTime(finishedMs),
        cluster: cluster.name,
        clusterId: cluster.id,
        complete: missingNodes.length === 0,
        missingNodes,
        badPacks: [...badPacks]
      })
    ),
    problems: unreadable.map(({ problem }) => problem)
  }
}

export type BackupList = Awaited<ReturnType<typeof listBackups>>
