import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { create, fromBinary, toBinary } from '@bufbuild/protobuf'
import fc from 'fast-check'
import { ByteWriter, toHex } from '../../../../core/bytes.ts'
import { DecodeError } from '../../../../core/errors.ts'
import { FrameSchema, LinkMessageSchema } from '../../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { encodeFrame } from '../../../../server/peers/codec/frame-codec.ts'
import type { Frame } from '../../../../server/peers/codec/frames.ts'
import { lawRuns } from '../../../core/law-runs.ts'
import { mutate, mutations } from '../../../storage/mutated-bytes.ts'
import { anyBodies, comparable, framesOf } from './bodies.ts'
import { batchOf, decodeLinkMessage } from './link-messages.ts'

const anyFrames = framesOf(anyBodies)

/** Wraps any bytes as the only frame of a message. */
function messageOf(frame: Uint8Array, attachment: Uint8Array = Buffer.of()): Buffer {
  return new ByteWriter()
    .varint(1 * 8 + 2)
    .lengthPrefixed(frame)
    .varint(4 * 8 + 2)
    .lengthPrefixed(attachment)
    .finish()
}

function bytesOf(frame: Frame): Buffer {
  return Buffer.from(encodeFrame(frame).message)
}

function decodeOne(frame: Uint8Array, attachment?: Uint8Array): Frame {
  const [decoded, ...others] = decodeLinkMessage(messageOf(frame, attachment))
  assert.ok(decoded !== undefined)
  assert.deepEqual(others, [])
  return decoded
}

test('a batch of frames survives a round trip in order', () => {
  fc.assert(
    fc.property(fc.array(anyFrames, { maxLength: 6 }), (frames) => {
      const message = batchOf(frames)
      assert.deepEqual(comparable(decodeLinkMessage(message)), comparable(frames))
      assert.equal(fromBinary(LinkMessageSchema, message).frames.length, frames.length)
    }),
    lawRuns(300)
  )
})

describe('unknown fields', () => {
  // One field of each wire type, with values up to 64 bits.
  const unknown = fc.oneof(
    fc.constantFrom(0n, 1n, 2n ** 53n, 2n ** 63n, 2n ** 64n - 1n).map(varintField),
    fc.uint8Array({ minLength: 8, maxLength: 8 }).map((value) => rawField(1, value)),
    fc
      .uint8Array({ maxLength: 200 })
      .map((value) =>
        Buffer.concat([tag(2), new ByteWriter().varint(value.length).bytes(value).finish()])
      ),
    fc.uint8Array({ minLength: 4, maxLength: 4 }).map((value) => rawField(5, value))
  )

  test('are skipped in a frame and in a message', () => {
    fc.assert(
      fc.property(anyFrames, unknown, unknown, fc.boolean(), (frame, inner, outer, first) => {
        const parts = [bytesOf(frame), inner]
        const spliced = Buffer.concat(first ? parts.reverse() : parts)
        const message = messageOf(spliced, encodeFrame(frame).attachment)
        for (const all of [Buffer.concat([message, outer]), Buffer.concat([outer, message])]) {
          assert.deepEqual(comparable(decodeLinkMessage(all)), comparable([frame]))
        }
      }),
      lawRuns(500)
    )
  })

  test('are skipped in a body', () => {
    fc.assert(
      fc.property(anyFrames, unknown, (frame, field) => {
        const { id, epoch } = frame
        const body = bodyBytes(frame)
        const extended = new ByteWriter()
          .varint(8)
          .varint(id)
          .varint(18)
          .string(epoch)
          .varint(FrameSchema.field[frame.body.kind].number * 8 + 2)
          .lengthPrefixed(Buffer.concat([body, field]))
        const decoded = decodeOne(extended.finish(), encodeFrame(frame).attachment)
        assert.deepEqual(comparable(decoded), comparable(frame))
      }),
      lawRuns(500)
    )
  })

  function varintField(value: bigint): Buffer {
    const groups: number[] = []
    for (let rest = value; ; rest >>= 7n) {
      if (rest < 128n) return Buffer.concat([tag(0), Buffer.of(...groups, Number(rest))])
      groups.push(Number(rest & 127n) | 128)
    }
  }

  function rawField(type: number, value: Uint8Array): Buffer {
    return Buffer.concat([tag(type), value])
  }

  function tag(type: number): Buffer {
    return new ByteWriter().varint(1000 * 8 + type).finish()
  }

  function bodyBytes(frame: Frame): Buffer {
    const empty = new ByteWriter()
    if (frame.id !== 0) empty.varint(8).varint(frame.id)
    if (frame.epoch !== '') empty.varint(18).string(frame.epoch)
    const encoded = bytesOf(frame).subarray(empty.length)
    // The rest is the tag, the length and the body.
    for (let prefix = 2; prefix < 12; prefix++) {
      const length = encoded.length - prefix
      const head = new ByteWriter()
        .varint(FrameSchema.field[frame.body.kind].number * 8 + 2)
        .varint(length)
      if (head.length === prefix && head.finish().equals(encoded.subarray(0, prefix))) {
        return encoded.subarray(prefix)
      }
    }
    return assert.fail('a frame without a body')
  }
})

describe('malformed messages', () => {
  const decodesOrRefuses = (message: Uint8Array): void => {
    try {
      decodeLinkMessage(message)
    } catch (thrown) {
      assert.ok(thrown instanceof DecodeError, `${toHex(message)}: ${thrown}`)
    }
  }

  test('throw only DecodeError if they are mutated', () => {
    fc.assert(
      fc.property(anyFrames, mutations, (frame, spoil) => {
        decodesOrRefuses(mutate(batchOf([frame]), spoil))
        decodesOrRefuses(messageOf(mutate(bytesOf(frame), spoil)))
      }),
      lawRuns(3000)
    )
  })

  test('throw only DecodeError if they are random', () => {
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 60 }), fc.nat({ max: 31 }), (random, field) => {
        decodesOrRefuses(random)
        const body = new ByteWriter()
          .varint(field * 8 + 2)
          .lengthPrefixed(random)
          .finish()
        decodesOrRefuses(messageOf(body))
      }),
      lawRuns(3000)
    )
  })

  test('a frame with an unknown body is refused', () => {
    const empty = toBinary(FrameSchema, create(FrameSchema, { id: 7n }))
    assert.throws(() => decodeOne(empty), DecodeError)
  })

  test('text that is not UTF-8 is refused', () => {
    const valid = bytesOf({
      id: 1,
      epoch: '',
      body: { kind: 'acknowledged', quarantined: new Uint8Array() }
    })
    const frame = Buffer.concat([valid, Buffer.of(18, 2, 0xc3, 0x28)])
    assert.throws(() => decodeOne(frame), DecodeError)
  })

  test('a clock out of range is refused', () => {
    for (const clockMs of [Number.POSITIVE_INFINITY, Number.NaN, 1e300, -1]) {
      const frame = create(FrameSchema, { body: { case: 'pong', value: { clockMs } } })
      assert.throws(() => decodeOne(toBinary(FrameSchema, frame)), DecodeError, String(clockMs))
    }
  })

  test('an integer above 2^53 is refused', () => {
    const value = { ttlMs: 2n ** 53n }
    const frame = create(FrameSchema, { body: { case: 'coordinate', value } })
    assert.throws(() => decodeOne(toBinary(FrameSchema, frame)), DecodeError)
  })

  test('an unknown failure code becomes an internal error', () => {
    const value = { code: 'from_the_future', message: 'what' }
    const frame = create(FrameSchema, { body: { case: 'failure', value } })
    const { body } = decodeOne(toBinary(FrameSchema, frame))
    assert.deepEqual(body, { kind: 'failure', code: 'internal', message: 'what', details: '' })
    for (const code of ['__proto__', 'constructor', 'toString']) {
      const tricky = create(FrameSchema, { body: { case: 'failure', value: { code } } })
      const decoded = decodeOne(toBinary(FrameSchema, tricky)).body
      assert.equal(decoded.kind === 'failure' ? decoded.code : '', 'internal')
    }
  })
})

describe('lists in a message have a limit', () => {
  const field = (number: number, content: Uint8Array = Buffer.alloc(0)) =>
    new ByteWriter()
      .varint(number * 8 + 2)
      .lengthPrefixed(content)
      .finish()
  const repeated = (entry: Buffer) => Buffer.concat(Array(100_000).fill(entry))
  const { coordinate, relay, read } = FrameSchema.field
  const messages = {
    frames: repeated(field(1, field(read.number))),
    read: messageOf(repeated(field(read.number))),
    receivers: messageOf(field(relay.number, repeated(field(5)))),
    meta: messageOf(field(coordinate.number, repeated(field(6)))),
    siblings: messageOf(field(coordinate.number, repeated(field(91)))),
    'a value': messageOf(field(coordinate.number, field(91, repeated(field(3)).subarray(0, 66))))
  }
  for (const [what, message] of Object.entries(messages)) {
    test(`too many entries are refused: ${what}`, () => {
      assert.throws(() => decodeLinkMessage(message), new RegExp(`${what} has more than \\d+`))
    })
  }
})
