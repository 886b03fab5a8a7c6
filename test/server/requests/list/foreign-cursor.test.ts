import assert from 'node:assert/strict'
import { test } from 'node:test'
import { noBytes } from '../../../../core/bytes.ts'
import { deriveKeys } from '../../../../core/secrets.ts'
import {
  checkCursor,
  decodeCursor,
  encodeCursor,
  withoutForeignKey
} from '../../../../server/requests/list/cursor.ts'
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

test('a cursor hides the ring position of the row at which the scan stopped', async () => {
  const cursor = withoutForeignKey({ partition: 0, from: rowIn('orders') }, listing)
  const text = encodeCursor(await deriveKeys('c', 'old'), cursor, listing)
  assert.ok(!Buffer.from(text, 'base64url').includes(Buffer.alloc(4, 1)))
  assert.deepEqual(decodeCursor(await deriveKeys('c', 'new', 'old'), text, listing), cursor)
  const foreignKeys = await deriveKeys('c', 'new')
  assert.throws(() => decodeCursor(foreignKeys, text, listing), { code: 'bad_parameter' })
})
