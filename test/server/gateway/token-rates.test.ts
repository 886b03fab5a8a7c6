import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TokenRates } from '../../../server/gateway/token-rates.ts'
import { systemClock } from '../../../server/process/system-ports.ts'

const grant = {
  name: 'a',
  role: 'read',
  buckets: ['*'],
  expiresAtMs: 0,
  requestsPerSecond: 100
} as const

test('a token that sends ten times its rate gets its rate, and another loses nothing', () => {
  let nowMs = 0
  const rates = new TokenRates({ ...systemClock, monotonic: () => nowMs })
  let admitted = 0
  for (; nowMs < 10_000; nowMs++) {
    if (rates.take(grant, 1, 0) === null) admitted++
    if (nowMs % 10 === 0) assert.equal(rates.take({ ...grant, name: 'b' }, 1, 0), null)
  }
  // Ten seconds, and the one that was saved up.
  assert.ok(Math.abs(admitted - 1100) <= 1, `${admitted} were admitted`)
})

test('a batch above the rate passes, and the token waits until it has paid for it', () => {
  let nowMs = 0
  const rates = new TokenRates({ ...systemClock, monotonic: () => nowMs })
  assert.equal(rates.take(grant, 1, 0), null)
  assert.equal(rates.take(grant, 550, 1), null)
  assert.equal(rates.take(grant, 1, 0)?.details['retryAfter'], 5)
  nowMs = 5000
  assert.equal(rates.take(grant, 1, 0), null)
})
