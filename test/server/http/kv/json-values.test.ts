import assert from 'node:assert/strict'
import { test } from 'node:test'
import * as fc from 'fast-check'
import { decodeValue, siblingOfJson } from '../../../../server/http/kv/json-values.ts'

test('a time must have a day of its month, whatever its zone', () => {
  const expiryOf = (expires: string) => siblingOfJson({ value: '', expires }).expiresAtMs
  assert.throws(() => expiryOf('2030-02-31T12:00:00Z'), /must be a time/)
  assert.equal(expiryOf('2032-02-29T23:00:00-05:00'), Date.UTC(2032, 2, 1, 4))
})

test('a value is base64, with or without its padding', async () => {
  await fc.assert(
    fc.property(fc.uint8Array(), fc.boolean(), (bytes, omitPadding) => {
      assert.deepEqual(decodeValue(bytes.toBase64({ omitPadding }), 'a put'), Buffer.from(bytes))
    })
  )
})

test('white space, the alphabet for URLs and spare bits are refused', () => {
  for (const text of ['QU JD', 'QUJD    ', '\nQUJ', 'QU-_', 'QR==', 'Q', 'QQ==QUJD', 'QUJé'])
    assert.throws(() => decodeValue(text, 'a put'), { code: 'bad_body' }, text)
})
