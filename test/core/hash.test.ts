import assert from 'node:assert/strict'
import { test } from 'node:test'
import { blake3 } from '@noble/hashes/blake3.js'
import * as fc from 'fast-check'
import { checksum64, createHasher, digestBytes, hash64, hash128 } from '../../core/hash.ts'
import { lawRuns } from './law-runs.ts'

// BLAKE3 switches to a tree above 1024 bytes, and the library hashes 16 KiB at a time.
const content = fc.oneof(
  fc.uint8Array({ maxLength: 200 }),
  fc
    .oneof(fc.integer({ min: 1000, max: 5000 }), fc.constantFrom(16_384, 16_385, 32_768, 32_769))
    .map((length) => Uint8Array.from({ length }, (_, i) => i * length))
)
const parts = fc.array(content, { maxLength: 4 })

test('the digest of parts is BLAKE3 of their concatenation', async () => {
  await fc.assert(
    fc.property(parts, (given) => {
      const whole = Buffer.concat(given)
      assert.equal(hash128(...given).toHex(), blake3(whole, { dkLen: digestBytes }).toHex())
      assert.equal(hash64(...given).toHex(), blake3(whole, { dkLen: 8 }).toHex())
    }),
    lawRuns(200)
  )
})

test('parts at the buffer boundaries hash like their concatenation', () => {
  const short = Buffer.alloc(384, 'short')
  for (const length of [1279, 1280, 1281, 15_999, 16_000, 16_001]) {
    const long = Buffer.alloc(length, 'long')
    const expected = blake3(Buffer.concat([short, long, short]), { dkLen: digestBytes }).toHex()
    assert.equal(hash128(short, long, short).toHex(), expected)
  }
})

test('a keyed digest is keyed BLAKE3', async () => {
  await fc.assert(
    fc.property(
      fc.uint8Array({ minLength: 32, maxLength: 32 }),
      fc.constantFrom(8, 16, 32),
      parts,
      async (key, length, given) => {
        const hasher = await createHasher(length, key)
        const expected = blake3(Buffer.concat(given), { dkLen: length, key })
        assert.equal(hasher(...given).toHex(), expected.toHex())
      }
    ),
    lawRuns(100)
  )
})

test('a later digest does not overwrite an earlier one', () => {
  const first = hash128(Buffer.from('one'))
  const before = first.toHex()
  hash128(Buffer.from('two'))
  assert.equal(first.toHex(), before)
})

test('a checksum is XXH3', () => {
  assert.equal(checksum64().toHex(), '2d06800538d394c2')
  assert.equal(checksum64(Buffer.from('a'), Buffer.from('bc')).toHex(), '78af5f94892f3950')
})
