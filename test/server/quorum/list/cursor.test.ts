import assert from 'node:assert/strict'
import { test } from 'node:test'
import { deriveKeys } from '../../../../core/secrets.ts'
import { decodeCursor, encodeCursor } from '../../../../server/quorum/list/cursor.ts'

const listing = { bucket: Buffer.from('cart'), prefix: Buffer.from('a'), reverse: false }
const last = Buffer.from('alice')
const refusal = { code: 'bad_parameter' }

test('a cursor belongs to its bucket, prefix and direction', async () => {
  const keys = await deriveKeys('c', 'secret')
  const text = encodeCursor(keys, last, listing)
  assert.deepEqual(decodeCursor(keys, text, listing), last)
  const others = [{ bucket: Buffer.from('car') }, { prefix: Buffer.of() }, { reverse: true }]
  for (const other of others) {
    assert.throws(() => decodeCursor(keys, text, { ...listing, ...other }), refusal)
  }
})

test('a cursor stays valid while the cluster secret is rotated', async () => {
  const text = encodeCursor(await deriveKeys('c', 'old'), last, listing)
  assert.deepEqual(decodeCursor(await deriveKeys('c', 'new', 'old'), text, listing), last)
  const foreignKeys = await deriveKeys('c', 'new')
  assert.throws(() => decodeCursor(foreignKeys, text, listing), refusal)
})
