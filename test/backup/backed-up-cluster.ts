import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Job, type JobStatus } from '../../backup/job.ts'
import { noCourtesy } from '../../backup/job-context.ts'
import type { CreateBackupRequest } from '../../backup/jobs.ts'
import { openArchive } from '../../backup/open-archive.ts'
import { BackupReader, findBackups, openBackup } from '../../backup/read/backup-reader.ts'
import type { OperatedCluster } from '../server/membership/operated-cluster.ts'

export function temporaryTarget(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), 'anneal-backup-'))
  t.after(() => rmSync(directory, { recursive: true, force: true }))
  return directory
}

export async function filesIn(target: string, folder: string): Promise<string[]> {
  return (await readdir(join(target, folder)).catch(() => [])).sort()
}

/** A job uses real files, so virtual and real time must both pass. */
export async function runUntil(cluster: OperatedCluster, isOver: () => boolean): Promise<void> {
  while (!isOver()) {
    await cluster.sim.time.advance(10)
    await sleep(1)
  }
}

export async function finish(cluster: OperatedCluster, job: Job): Promise<JobStatus> {
  await runUntil(cluster, () => job.state !== 'running')
  return job.status()
}

export async function succeed(cluster: OperatedCluster, job: Job): Promise<JobStatus> {
  const status = await finish(cluster, job)
  assert.equal(status.state, 'done', JSON.stringify(status))
  return status
}

export function create(cluster: OperatedCluster, request: CreateBackupRequest, node = 'n1') {
  return succeed(cluster, cluster.node(node).backup.jobs.create(request))
}

/** The values of each key in the newest backup. Asserts that it is intact and has each key once. */
export async function contentOf(target: string): Promise<Map<string, string[]>> {
  const stopping = new AbortController()
  const archive = openArchive({ target }, stopping.signal)
  const job = new Job('verify', archive, stopping)
  const manifest = await openBackup(archive, (await findBackups(archive)).at(-1) ?? '')
  const content = new Map<string, string[]>()
  const reader = new BackupReader({ archive, job, courtesy: noCourtesy }, manifest)
  await reader.read(async (keys) => {
    for (const { key, versions } of keys) {
      assert.ok(!content.has(key), key)
      content.set(
        key,
        versions.flatMap(({ value }) => (value ? String(Buffer.from(value)) : [])).sort()
      )
    }
  })
  assert.deepEqual([...reader.problems], [])
  return content
}
