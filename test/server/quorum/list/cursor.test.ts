import assert from 'node:assert/strict'
import { test } from 'node:test'
import { deriveKeys } from '../../../../core/secrets.ts'
import { decodeListingCursor, encodeListingCursor } from '../../../../server/quorum/list/cursor.ts'
import { storedBucket } from '../../../../storage/rows/stored-bucket.ts'

const listing = { bucket: Buffer.from('cart'), prefix: Buffer.from('a'), reverse: false }
const last = Buffer.from('alice')
const refusal = { code: 'bad_parameter' }

test('a cursor belongs to its bucket, prefix and direction', async () => {
  const keys = await deriveKeys('c', 'secret')
  const text = encodeListingCursor(keys, last, listing)
  assert.deepEqual(decodeListingCursor(keys, text, listing), { last, isCurrent: true })
  const others = [{ bucket: Buffer.from('car') }, { prefix: Buffer.of() }, { reverse: true }]
  for (const other of others) {
    assert.throws(() => decodeListingCursor(keys, text, { ...listing, ...other }), refusal)
  }
})

test('a cursor stays valid while the cluster secret is rotated', async () => {
  const text = encodeListingCursor(await deriveKeys('c', 'old'), last, listing)
  assert.deepEqual(decodeListingCursor(await deriveKeys('c', 'new', 'old'), text, listing), {
    last,
    isCurrent: true
  })
  const foreignKeys = await deriveKeys('c', 'new')
  assert.throws(() => decodeListingCursor(foreignKeys, text, listing), refusal)
})

test('a cursor tells that its bucket was dropped', async () => {
  const keys = await deriveKeys('c', 'secret')
  const text = encodeListingCursor(keys, last, listing)
  const bucket = storedBucket('cart', { number: 1, type: 'siblings' })
  assert.equal(decodeListingCursor(keys, text, { ...listing, bucket }).isCurrent, false)
})
