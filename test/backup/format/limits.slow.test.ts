import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { openArchive } from '../../../backup/open-archive.ts'
import { listBackups } from '../../../backup/read/list-backups.ts'
import { temporaryTarget } from '../backed-up-cluster.ts'

test('a manifest that is a pipe is named as unreadable', async (t) => {
  const archive = openArchive({ target: temporaryTarget(t) }, t.signal)
  const manifests = join(archive.target.name, 'manifests')
  await mkdir(manifests, { recursive: true })
  execFileSync('mkfifo', [join(manifests, '000000-20260101T000000Z')])
  const { problems } = await listBackups(archive)
  assert.deepEqual(
    problems.map((problem) => problem.split(': ')[1]),
    ['it is not a regular file']
  )
})
