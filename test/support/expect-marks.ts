import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import { expectedMarks } from '../../core/coverage-marks.ts'

/**
 * Fails the test unless the program reaches each of these coverage marks between this call and the end of the test.
 * Only marks in this thread count, and no other test of the file may run at the same time.
 */
export function expectMarks(t: TestContext, ...names: string[]): void {
  const missing = new Set(names)
  expectedMarks.add(missing)
  t.after(() => {
    expectedMarks.delete(missing)
    assert.deepEqual([...missing], [], `the test did not reach: ${[...missing].join('; ')}`)
  })
}
