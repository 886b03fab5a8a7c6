import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { httpDate } from '../../../../server/http/kv/value-formats.ts'

test('a time in a header is formatted like toUTCString, on the same day and on the next', () => {
  const times = fc.integer({ min: 0, max: 2 ** 48 })
  fc.assert(
    fc.property(times, fc.nat(86_400_000), (firstMs, laterMs) => {
      for (const timeMs of [firstMs, firstMs + laterMs]) {
        assert.equal(httpDate(timeMs), new Date(timeMs).toUTCString())
      }
    })
  )
})
