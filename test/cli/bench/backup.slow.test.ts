import assert from 'node:assert/strict'
import { readdir } from 'node:fs/promises'
import { test } from 'node:test'
import { temporaryTarget } from '../../backup/backed-up-cluster.ts'
import type { BackupReport } from '../../bench/backup.ts'
import { runBench } from '../../bench/run-bench.ts'

// The nodes inherit these settings, which suit a busy machine.
process.env['ANNEAL_CLUSTER__PARTITIONS'] = '16'
process.env['ANNEAL_HTTP__DEFAULT_TIMEOUT_MS'] = '30000'

test('a backup runs under load, and the second one is small', async (t) => {
  const directory = temporaryTarget(t)
  const size = '--keys 1000 --changes 5 --connections 4 --load-rate 20 --phase-seconds 1'.split(' ')
  const data = ['--data', directory, '--durability', 'os', '--json']
  const { stdout, stderr, code } = await runBench('backup', ...size, ...data)
  assert.equal(code, 0, stderr)
  const { first, second, verify, restore }: BackupReport = JSON.parse(stdout)
  assert.deepEqual([first.rows, verify.rows, restore.rows], [2000, 2000, 2000])
  assert.ok(second.rowsSent >= 5 && second.bytes < first.bytes / 20, JSON.stringify(second))
  assert.deepEqual(await readdir(directory), [])
})
