import assert from 'node:assert/strict'
import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { runBench } from '../run-bench.ts'

test('every scenario is repaired exactly, proven and reported, and nothing is left', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'anneal-test-'))
  try {
    const size = '--keys 300 --value-bytes 50 --runs 1 --connections 4'.split(' ')
    const scenarios = ['--scenarios', '0,5,empty']
    const data = ['--data', directory, '--json']
    const { stdout, stderr, code } = await runBench('repair', ...size, ...scenarios, ...data)
    assert.equal(code, 0, stderr)
    const { scenarios: reports, proof } = JSON.parse(stdout)
    assert.deepEqual(
      reports.map((report: { runs: object[] }) => report.runs.length),
      [1, 1, 1]
    )
    const [none, few, empty] = reports
    assert.equal(none.rowsShipped.max, 0)
    assert.ok(none.indexBytes.median > 0)
    assert.equal(few.rowsShipped.median, 5)
    assert.ok(few.dataBytes.median >= 5 * 50)
    assert.equal(empty.rowsShipped.median, 300)
    assert.equal(empty.rowsShippedOverNeeded.median, 1)
    assert.deepEqual([proof.equal, proof.rows, proof.findings], [true, 300, []])
    assert.deepEqual(await readdir(directory), [])
  } finally {
    await rm(directory, { recursive: true })
  }
})
