/** Lists and checks a target from the command line, for when no cluster runs. */

import { Job } from './job.ts'
import { type ArchiveAccess, openArchive } from './open-archive.ts'
import { noCourtesy } from './read/backup-reader.ts'
import { type BackupList, listBackups } from './read/list-backups.ts'
import { verifyBackups } from './read/verify-backups.ts'

export function listHere(access: ArchiveAccess): Promise<BackupList> {
  return listBackups(openArchive(access, new AbortController().signal))
}

export function verifyHere(
  request: ArchiveAccess & {
    readonly backup?: string | undefined
    readonly maxBytesPerSecond?: number | undefined
  }
): Job {
  const job = new Job('verify', Date.now, request.maxBytesPerSecond)
  const archive = openArchive(request, job.signal)
  job.target = archive.target.name
  void job.run(() => verifyBackups({ archive, job, courtesy: noCourtesy }, request.backup))
  return job
}
