import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parseProcStat } from '../../../server/process/proc-stat.ts'

test('user and system time are the fields 14 and 15, whatever the name of the process', () => {
  const rest = 'R 1 2 3 0 -1 4194304 97 0 0 0 250 75 9 9 20 0 11 0 151573'
  for (const name of ['node', 'a b', 'x) S 7 7', '((']) {
    assert.deepEqual(parseProcStat(`42 (${name}) ${rest}`), { isRunnable: true, cpuMs: 3250 })
  }
  assert.equal(parseProcStat('not a stat line'), null)
  assert.equal(parseProcStat('42 (node) S 1 2'), null)
})
