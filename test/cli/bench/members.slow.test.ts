import assert from 'node:assert/strict'
import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import type { MembersReport } from '../../bench/members-report.ts'
import { runBench } from '../../bench/run-bench.ts'

// The nodes inherit these settings, which suit a busy machine.
process.env['ANNEAL_CLUSTER__PARTITIONS'] = '16'
process.env['ANNEAL_HTTP__DEFAULT_TIMEOUT_MS'] = '30000'

test('nodes join, leave and are replaced under load, and no request fails on two nodes', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-test-'))
  try {
    const size = '--keys 2000 --value-bytes 50 --connections 4'.split(' ')
    const load = '--load-rate 20 --phase-seconds 1'.split(' ')
    const data = ['--data', directory, '--durability', 'os', '--json']
    const { stdout, stderr, code } = await runBench('members', ...size, ...load, ...data)
    assert.equal(code, 0, stderr)
    const { changes, retries, errors, proof }: MembersReport = JSON.parse(stdout)
    assert.deepEqual(
      changes.map(({ name, writes, reads }) => [name, writes !== null, reads !== null]),
      [
        ['two join', true, true],
        ['one leaves', true, true],
        ['a dead one is replaced', true, true],
        ['one joins, no load', false, false]
      ]
    )
    for (const { name, rowsPlanned, rowsMoved } of changes) {
      const ratio = rowsMoved / rowsPlanned
      assert.ok(ratio > 0.9 && ratio <= 1.05, `${name}: moved ${rowsMoved} of ${rowsPlanned} rows`)
    }
    assert.deepEqual([errors, proof.findings], [{}, []])
    assert.ok(retries <= 4, `${retries} retries: only the writes in flight at the kill may fail`)
    assert.deepEqual(await readdir(directory), [])
  } finally {
    await rm(directory, { recursive: true })
  }
})
