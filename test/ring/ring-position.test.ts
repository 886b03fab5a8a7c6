import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { ByteWriter } from '../../core/bytes.ts'
import { hash64 } from '../../core/hash.ts'
import { leafOf, partitionOf, ringPositionOf } from '../../ring/ring-position.ts'

const names = fc.uint8Array({ maxLength: 700 })
const positionBytes = 8
const positions = fc.uint8Array({ minLength: positionBytes, maxLength: positionBytes })
const powers = fc.integer({ min: 0, max: 16 }).map((exponent) => 2 ** exponent)

describe('ring position', () => {
  it('is the hash of bucket and key with their lengths, for short and for long names', async () => {
    await fc.assert(
      fc.property(names, names, (bucket, key) => {
        const bytes = new ByteWriter().lengthPrefixed(bucket).lengthPrefixed(key).finish()
        assert.equal(ringPositionOf(bucket, key).toHex(), hash64(bytes).toHex())
      })
    )
  })

  it('stays the same from release to release, since rows are filed under it', () => {
    assert.equal(
      ringPositionOf(Buffer.from('users'), Buffer.from('alice')).toHex(),
      '7f6fe18a6a1c52bb'
    )
  })

  it('differs for pairs of bucket and key with the same concatenation', () => {
    const ringPosition = (bucket: string, key: string): string =>
      ringPositionOf(Buffer.from(bucket), Buffer.from(key)).toHex()
    assert.notEqual(ringPosition('ab', 'c'), ringPosition('a', 'bc'))
    assert.notEqual(ringPosition('ab', ''), ringPosition('', 'ab'))
  })

  it('is not changed by the next one being computed', () => {
    const first = ringPositionOf(Buffer.from('a'), Buffer.from('1'))
    const before = first.toHex()
    ringPositionOf(Buffer.from('b'), Buffer.from('2'))
    assert.equal(first.toHex(), before)
  })

  it('gives its top bits to the partition and the next ones to the leaf', async () => {
    await fc.assert(
      fc.property(positions, powers, powers, (ringPosition, partitions, leaves) => {
        const bits = BigInt(`0x${ringPosition.toHex()}`)
        const partitionBits = BigInt(Math.log2(partitions))
        const leafBits = BigInt(Math.log2(leaves))
        assert.equal(partitionOf(ringPosition, partitions), Number(bits >> (64n - partitionBits)))
        const leaf = (bits >> (64n - partitionBits - leafBits)) % BigInt(leaves)
        assert.equal(leafOf(ringPosition, partitions, leaves), Number(leaf))
      })
    )
  })
})
