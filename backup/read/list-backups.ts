import { isoTime } from '../../core/wording.ts'
import type { Archive } from '../format/archive.ts'
import { type CatalogEntry, readInventory } from '../format/catalog.ts'

/** One backup as the HTTP API and the command line show it. */
interface ListedBackup {
  readonly id: string
  readonly release: string
  readonly rows: number
  /** The size of the packs that were written for this backup. */
  readonly addedBytes: number
  /** The size of all its packs. */
  readonly bytes: number
  readonly startedAt: string
  readonly finishedAt: string
  readonly cluster: string
  readonly clusterId: string
  readonly complete: boolean
  readonly missingNodes: string[]
  readonly badPacks: string[]
}

export interface BackupList {
  readonly target: string
  readonly encrypted: boolean
  readonly backups: ListedBackup[]
  /** Says why each unreadable manifest cannot be read. */
  readonly problems: string[]
}

/** Describes the backups of a target, oldest first. It reads no pack, but finds the missing ones. */
export async function listBackups(archive: Archive): Promise<BackupList> {
  const { backups, unreadable } = await readInventory(archive)
  return {
    target: archive.target.name,
    encrypted: archive.envelope.isEncrypted,
    backups: backups.map(listedBackupOf),
    problems: unreadable.map(({ problem }) => problem)
  }
}

function listedBackupOf(entry: CatalogEntry): ListedBackup {
  return {
    id: entry.id,
    release: entry.release,
    rows: entry.rows,
    addedBytes: entry.addedBytes,
    bytes: entry.bytes,
    startedAt: isoTime(entry.startedMs),
    finishedAt: isoTime(entry.finishedMs),
    cluster: entry.cluster.name,
    clusterId: entry.cluster.id,
    complete: entry.missingNodes.length === 0,
    missingNodes: entry.missingNodes,
    badPacks: [...entry.badPacks]
  }
}
