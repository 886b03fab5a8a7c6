import assert from 'node:assert/strict'
import { test } from 'node:test'
import { gzipSync } from 'node:zlib'
import { parseJsonBody } from '../../../server/http/json-body.ts'

test('a body may have a byte order mark, and the error names compression or another encoding', () => {
  assert.deepEqual(parseJsonBody(Buffer.from('\ufeff{"a":1}\r\n'), 10), { a: 1 })
  for (const body of [gzipSync('{"a":1}'), Buffer.from('{"a":1}', 'utf16le')])
    assert.throws(() => parseJsonBody(body, 100), /send it in UTF-8, and not compressed/)
})
