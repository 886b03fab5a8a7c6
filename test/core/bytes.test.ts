import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import * as fc from 'fast-check'
import { ByteReader, ByteWriter, bytesOfParts, compareBytes, equalBytes } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import { lawRuns } from './law-runs.ts'

const bytes = (maxLength = 40) => fc.uint8Array({ maxLength })
const safeIntegers = fc.oneof(
  fc.maxSafeNat(),
  fc.nat({ max: 300 }),
  fc.nat({ max: 53 }).map((bits) => Math.min(2 ** bits, Number.MAX_SAFE_INTEGER)),
  fc.nat({ max: 53 }).map((bits) => 2 ** bits - 1)
)

/** Base 128, least significant group first, worked out with big integers. */
function varintByHand(value: number): number[] {
  const groups: number[] = []
  for (let rest = BigInt(value); ; rest >>= 7n) {
    if (rest < 128n) return [...groups, Number(rest)]
    groups.push(Number(rest & 127n) | 128)
  }
}

describe('varint', () => {
  test('every number up to 2^53 - 1 is written in base 128 and read back', async () => {
    await fc.assert(
      fc.property(safeIntegers, (value) => {
        const written = new ByteWriter(1).varint(value).finish()
        assert.deepEqual([...written], varintByHand(value))
        const reader = new ByteReader(written)
        assert.equal(reader.varint(), value)
        reader.finish()
      }),
      lawRuns(2000)
    )
  })

  test('a number above 2^53 - 1 is refused', () => {
    for (const value of [2n ** 53n, 2n ** 53n + 1n, 2n ** 55n, 2n ** 56n - 1n]) {
      const groups = Array.from({ length: 8 }, (_, i) => Number((value >> BigInt(7 * i)) & 127n))
      const encoded = Uint8Array.from(groups, (group, i) => (i < 7 ? group | 128 : group))
      assert.throws(() => new ByteReader(encoded).varint(), DecodeError, `${value}`)
    }
  })

  test('an unterminated number is refused', () => {
    assert.throws(() => new ByteReader(Buffer.alloc(64, 0xff)).varint(), DecodeError)
  })

  test('one number has one encoding', () => {
    for (const padded of [Buffer.of(0x80, 0x00), Buffer.of(0xff, 0x80, 0x00)]) {
      assert.throws(() => new ByteReader(padded).varint(), DecodeError, padded.toHex())
    }
  })
})

/** A value with its encoder and decoder. */
type Piece =
  | readonly ['uint8' | 'uint32' | 'uint48' | 'varint', number]
  | readonly ['bytes' | 'lengthPrefixed', Uint8Array]
  | readonly ['latin1' | 'string', string]

const latin1 = fc.string({ unit: 'binary-ascii', maxLength: 30 })
const pieces: fc.Arbitrary<Piece> = fc.oneof(
  fc.tuple(fc.constant('uint8' as const), fc.nat({ max: 255 })),
  fc.tuple(fc.constant('uint32' as const), fc.nat({ max: 2 ** 32 - 1 })),
  fc.tuple(fc.constant('uint48' as const), fc.nat({ max: 2 ** 48 - 1 })),
  fc.tuple(fc.constant('varint' as const), safeIntegers),
  fc.tuple(fc.constant('bytes' as const), bytes(400)),
  fc.tuple(fc.constant('lengthPrefixed' as const), bytes(400)),
  fc.tuple(fc.constant('latin1' as const), latin1),
  fc.tuple(fc.constant('string' as const), fc.string({ unit: 'grapheme' }))
)

function write(writer: ByteWriter, piece: Piece): void {
  switch (piece[0]) {
    case 'bytes':
    case 'lengthPrefixed':
      writer[piece[0]](piece[1])
      return
    case 'latin1':
    case 'string':
      writer[piece[0]](piece[1])
      return
    default:
      writer[piece[0]](piece[1])
  }
}

function read(reader: ByteReader, [kind, value]: Piece): number | string | Uint8Array {
  if (kind === 'bytes') return Uint8Array.from(reader.bytes(value.length))
  if (kind === 'latin1') return reader.latin1(value.length)
  const result = reader[kind]()
  return typeof result === 'object' ? Uint8Array.from(result) : result
}

describe('writer and reader', () => {
  test('values round-trip with any initial capacity', async () => {
    await fc.assert(
      fc.property(fc.array(pieces), fc.nat({ max: 300 }), (written, capacity) => {
        const writer = new ByteWriter(capacity)
        for (const piece of written) write(writer, piece)
        const reader = new ByteReader(writer.finish())
        assert.equal(reader.remaining, writer.length)
        for (const piece of written) assert.deepEqual(read(reader, piece), piece[1])
        reader.finish()
      }),
      lawRuns(500)
    )
  })

  test('truncated input is refused without reading past its end', async () => {
    await fc.assert(
      fc.property(fc.array(pieces, { minLength: 1, maxLength: 6 }), (written) => {
        const writer = new ByteWriter()
        for (const piece of written) write(writer, piece)
        const whole = writer.finish()
        for (let end = 0; end < whole.length; end++) {
          // The rest of the message is still there in memory, as it is when a field of a frame is read.
          const reader = new ByteReader(whole.subarray(0, end))
          assert.throws(() => {
            for (const piece of written) read(reader, piece)
          }, DecodeError)
        }
      }),
      lawRuns(150)
    )
  })

  test('trailing bytes are refused', () => {
    const reader = new ByteReader(Buffer.of(1, 2))
    reader.uint8()
    assert.throws(() => reader.finish(), DecodeError)
  })

  test('a string that is not UTF-8 is refused', () => {
    const reader = new ByteReader(Buffer.of(2, 0xc3, 0x28))
    assert.throws(() => reader.string(), DecodeError)
  })
})

test('48-bit numbers sort like their bytes', async () => {
  const numbers = fc.nat({ max: 2 ** 48 - 1 })
  await fc.assert(
    fc.property(numbers, numbers, (a, b) => {
      const [left, right] = [a, b].map((n) => new ByteWriter().uint48(n).finish())
      assert.ok(left !== undefined && right !== undefined)
      assert.equal(Math.sign(compareBytes(left, right)), Math.sign(a - b))
      assert.equal(equalBytes(left, right), a === b)
    }),
    lawRuns(300)
  )
})

test('a reader returns each text as it was written, whichever similar ones came before it', async () => {
  const text = fc.string({ unit: fc.constantFrom('a', 'b', 'é', 'Ã', '©'), maxLength: 3 })
  await fc.assert(
    fc.property(fc.array(text), (texts) => {
      for (const one of texts) {
        const reader = new ByteReader(new ByteWriter().latin1(one).string(one).finish())
        assert.deepEqual([reader.latin1(one.length), reader.string()], [one, one])
      }
    })
  )
  assert.equal(new ByteReader(Buffer.of(0xe9)).latin1(1), 'é')
  assert.throws(() => new ByteReader(Buffer.of(1, 0xe9)).string(), DecodeError)
})

test('the bytes of parts are those of each part, and a Buffer among them is not copied', async () => {
  const text = fc.oneof(fc.string({ unit: 'binary' }), fc.constant('\udc80'))
  const part = fc.oneof(
    text,
    bytes().map((some) => Buffer.from(some))
  )
  const law = fc.property(fc.array(part), (parts) => {
    const encoded = bytesOfParts(parts)
    assert.deepEqual(Buffer.concat(encoded), Buffer.concat(parts.map((one) => Buffer.from(one))))
    for (const one of parts)
      if (Buffer.isBuffer(one) && one.length > 0) assert.ok(encoded.includes(one))
  })
  await fc.assert(law)
})
