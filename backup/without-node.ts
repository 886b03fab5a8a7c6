/** Lists and checks a target from the command line, for when no cluster runs. */

import { Job } from './job.ts'
import { type Access, openArchive } from './open-archive.ts'
import { noCourtesy } from './read/backup-reader.ts'
import { type BackupList, listBackups } from './read/list-backups.ts'
import { verifyBackups } from './read/verify-backups.ts'

export function listHere(access: Access): Promise<BackupList> {
  return listBackups(openArchive(access, new AbortController().signal))
}

export function verifyHere(
  request: Access & { readonly backup?: string; readonly maxBytesPerSecond?: number }
): Job {
  const job = new Job('verify', Date.now, request.maxBytesPerSecond)
  const archive = openArchive(request, job.signal)
  job.target = archive.target.name
  void job.run(() => verifyBackups({ archive, job, courtesy: noCourtesy }, request.backup))
  return job
}
