import assert from 'node:assert/strict'
import { test } from 'node:test'
import { AnnealClientError, retry } from '../../client/index.ts'

test('a later error does not hide that an earlier attempt may have been applied', async () => {
  const timeout = AnnealClientError.unexplained('n1', 504)
  timeout.mayBeApplied = true
  const errors = [timeout, AnnealClientError.unexplained('n2', 507)]
  const failing = retry(() => Promise.reject(errors.shift()))
  await assert.rejects(failing, { status: 507, mayBeApplied: true })
})
