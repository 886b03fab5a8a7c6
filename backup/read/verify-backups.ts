import { liveVersions } from '../../storage/versions/version.ts'
import { describeIncomplete } from '../format/catalog.ts'
import { type BackupManifest, listBackupIds, readBackupManifest } from '../format/manifest.ts'
import { type BackupJobContext, pace } from '../job-context.ts'
import { backupFailed } from '../target/target.ts'
import { BackupReader, findBackups } from './backup-reader.ts'

/**
 * Reads one backup or all of them, newest first and each pack once. The job's counts of rows and keys are those of the
 * newest. Errors: `backup_failed` if anything is damaged or missing, or the newest backup is incomplete.
 */
export async function verifyBackups(context: BackupJobContext, wanted?: string): Promise<void> {
  const { archive, job } = context
  const { target } = archive
  const ids = (await findBackups(archive, wanted)).reverse()
  const intactPacks = new Set<string>()
  const damaged: string[] = []
  let keyMismatches = 0
  let gapOfNewest: string | null = null
  job.backup = ids[0] ?? null
  for (const id of ids) {
    job.signal.throwIfAborted()
    job.enter('checking')
    const manifest = await readBackupManifest(archive, id)
    const isUnreadable = 'problem' in manifest
    if (isUnreadable && manifest.isKeyMismatch && ++keyMismatches === ids.length) {
      throw backupFailed(`${target.name}/${manifest.problem}`)
    }
    const problems = isUnreadable ? [manifest.problem] : await check(context, manifest, intactPacks)
    const gap =
      isUnreadable || manifest.missingNodes.length === 0 ? null : describeIncomplete(manifest)
    if (id === job.backup) gapOfNewest = gap
    if (problems.length === 0) job.note(gap ?? `backup ${id} is intact`)
    else if (!(await listBackupIds(archive)).includes(id))
      job.note(`backup ${id} was deleted meanwhile`)
    else {
      damaged.push(id)
      for (const problem of problems) job.problem(problem)
    }
  }
  for (const name of (await target.list('damaged')).keys()) {
    // The target may be read-only. A mark that stays only makes the next backup store these leaves again.
    if (intactPacks.has(name)) await target.remove(`damaged/${name}`).catch(() => {})
  }
  if (damaged.length > 0) {
    throw backupFailed(
      `${damaged.length} of ${ids.length} backups are damaged (${damaged.slice(0, 20).join(', ')}); \`anneal backup create\` writes an intact one`
    )
  }
  if (gapOfNewest !== null)
    throw backupFailed(`${gapOfNewest}; \`anneal backup create\` writes a complete one`)
}

/** Reads one backup, and returns its problems. It counts the rows and keys only of the job's own backup, the newest. */
async function check(
  context: BackupJobContext,
  manifest: BackupManifest,
  intactPacks: Set<string>
): Promise<string[]> {
  const { job } = context
  const { problems } = await new BackupReader(context, manifest).read((keys, bytes) => {
    for (const { versions } of manifest.id === job.backup ? keys : []) {
      job.counts.rows++
      if (liveVersions(versions, manifest.startedMs).length > 0) job.counts.keys++
    }
    return pace(context, bytes)
  }, intactPacks)
  return [...problems]
}
