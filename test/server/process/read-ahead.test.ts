import assert from 'node:assert/strict'
import { mkdir, mkdtemp, rm, stat, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { readAheadOf } from '../../../server/process/read-ahead.ts'

test('the read-ahead of a partition is that of its disk', async (t) => {
  const sysfs = await mkdtemp(join(tmpdir(), 'anneal-sysfs-'))
  t.after(() => rm(sysfs, { recursive: true }))
  assert.equal(await readAheadOf(sysfs, sysfs), null)
  for (const folder of ['dev/block', 'sda/sda1', 'sda/queue']) {
    await mkdir(join(sysfs, folder), { recursive: true })
  }
  // In hexadecimal, Linux's number of a device is mmmMMMmm, with the major number M and the minor number m.
  const hex = (await stat(sysfs)).dev.toString(16).padStart(8, '0')
  const numbers = `${Number(`0x${hex.slice(3, 6)}`)}:${Number(`0x${hex.slice(0, 3)}${hex.slice(6)}`)}`
  await symlink(join(sysfs, 'sda/sda1'), join(sysfs, 'dev/block', numbers))
  await writeFile(join(sysfs, 'sda/sda1/partition'), '1\n')
  await writeFile(join(sysfs, 'sda/queue/read_ahead_kb'), '512\n')
  const large = await readAheadOf(sysfs, sysfs)
  assert.equal(large?.isLarge, true)
  assert.match(large.advice, /512 KiB.*blockdev --setra 16 \/dev\/sda`/)
  await writeFile(join(sysfs, 'sda/queue/read_ahead_kb'), '8\n')
  assert.equal((await readAheadOf(sysfs, sysfs))?.isLarge, false)
})
