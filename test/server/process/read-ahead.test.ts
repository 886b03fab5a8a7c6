import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { readAheadOf } from '../../../server/process/read-ahead.ts'

const skip = process.platform !== 'linux'

test('the read-ahead of a partition is that of its disk', { skip }, async (t) => {
  const sysfs = await mkdtemp(join(tmpdir(), 'anneal-sysfs-'))
  t.after(() => rm(sysfs, { recursive: true }))
  assert.equal(await readAheadOf(sysfs, sysfs), null)
  for (const folder of ['dev/block', 'sda/sda1', 'sda/queue']) {
    await mkdir(join(sysfs, folder), { recursive: true })
  }
  const numbers = execFileSync('stat', ['--printf', '%Hd:%Ld', sysfs], { encoding: 'utf8' })
  await symlink(join(sysfs, 'sda/sda1'), join(sysfs, 'dev/block', numbers))
  await writeFile(join(sysfs, 'sda/sda1/partition'), '1\n')
  await writeFile(join(sysfs, 'sda/queue/read_ahead_kb'), '512\n')
  const large = await readAheadOf(sysfs, sysfs)
  assert.equal(large?.isLarge, true)
  assert.match(large.advice, /512 KiB.*blockdev --setra 16 \/dev\/sda`/)
  await writeFile(join(sysfs, 'sda/queue/read_ahead_kb'), '8\n')
  assert.equal((await readAheadOf(sysfs, sysfs))?.isLarge, false)
})
