import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { firstCall, withRetries } from '../../../cli/bulk/retry.ts'
import { AnnealClientError } from '../../../client/index.ts'

/** Returns a call that fails once with each code, a minute apart, and then succeeds. */
function failing(t: TestContext, codes: string[]): () => Promise<string> {
  let nowMs = 0
  t.mock.method(performance, 'now', () => nowMs)
  return async () => {
    const code = codes.shift()
    if (code === undefined) return 'done'
    nowMs += 60_000
    throw AnnealClientError.fromAnswer('n1', 503, JSON.stringify({ status: 503, code }))
  }
}

for (const retry of [withRetries, firstCall]) {
  test(`${retry.name} waits for an overloaded node without a limit`, async (t) => {
    assert.equal(await retry(failing(t, ['overloaded', 'overloaded'])), 'done')
  })

  test(`${retry.name} gives up on a cluster that stays unavailable`, async (t) => {
    const call = failing(t, ['overloaded', 'quorum_unavailable'])
    await assert.rejects(retry(call), { code: 'quorum_unavailable' })
  })
}
