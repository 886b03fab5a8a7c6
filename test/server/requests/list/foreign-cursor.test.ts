import assert from 'node:assert/strict'
import { test } from 'node:test'
import { noBytes } from '../../../../core/bytes.ts'
import { checkCursor, withoutForeignKey } from '../../../../server/requests/list/cursor.ts'
import { makeObjectKey } from '../../../../storage/rows/keys.ts'

const listing = { bucket: Buffer.from('cart'), prefix: noBytes }
const rowIn = (bucket: string) =>
  makeObjectKey(Buffer.alloc(8, 1), Buffer.from(bucket), Buffer.from('alice')).row

test('a cursor names no row of another bucket, and skips none', () => {
  for (const bucket of ['orders', 'carts', 'car']) {
    const cursor = withoutForeignKey({ partition: 0, from: rowIn(bucket) }, listing)
    assert.doesNotMatch(cursor.from.toString('latin1', 1), /[a-z]/)
    assert.ok(cursor.from.compare(rowIn(bucket)) < 0)
    checkCursor(cursor, 16)
  }
  for (const from of [rowIn('cart'), noBytes]) {
    assert.deepEqual(withoutForeignKey({ partition: 0, from }, listing).from, from)
  }
})
