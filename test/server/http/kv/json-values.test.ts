import assert from 'node:assert/strict'
import { test } from 'node:test'
import { siblingOfJson } from '../../../../server/http/kv/json-values.ts'

test('a time must have a day of its month, whatever its zone', () => {
  const expiryOf = (expires: string) => siblingOfJson({ value: '', expires }).expiresAtMs
  assert.throws(() => expiryOf('2030-02-31T12:00:00Z'), /must be a time/)
  assert.equal(expiryOf('2032-02-29T23:00:00-05:00'), Date.UTC(2032, 2, 1, 4))
})
