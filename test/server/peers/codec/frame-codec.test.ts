import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { create, fromBinary, toBinary } from '@bufbuild/protobuf'
import fc from 'fast-check'
import { ByteWriter, toHex } from '../../../../core/bytes.ts'
import { DecodeError } from '../../../../core/errors.ts'
import { frameEntriesMax } from '../../../../core/limits.ts'
import {
  FrameSchema,
  KeyBatchSchema,
  LinkMessageSchema
} from '../../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import {
  encodeEntries,
  encodeFrame,
  isBatched
} from '../../../../server/peers/codec/frame-codec.ts'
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

test('the entries of one kind and bucket survive a round trip in one frame', () => {
  const batched = anyFrames.filter(({ body }) => isBatched(body.kind))
  fc.assert(
    fc.property(batched, fc.array(fc.nat(), { minLength: 1, maxLength: 5 }), (frame, ids) => {
      const frames = ids.map((id) => ({ id, epoch: frame.epoch, body: frame.body }))
      const { message, attachment } = encodeEntries(frames, frame.epoch)
      const decoded = decodeLinkMessage(messageOf(message, attachment))
      assert.deepEqual(comparable(decoded), comparable(frames))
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
        const { message, attachment } = encodeFrame(frame)
        const generated = fromBinary(FrameSchema, message)
        const { body } = generated
        const lists = body.case === 'keys' ? Object.values(body.value) : [[body.value]]
        const [entry] = lists.filter(Array.isArray).flat()
        // The encoder writes the unknown fields that the decoder of another release has kept.
        entry.$unknown = fromBinary(FrameSchema, field).$unknown
        const extended = toBinary(FrameSchema, generated)
        assert.ok(extended.length >= message.length + field.length)
        const decoded = decodeOne(extended, attachment)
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
    const empty = toBinary(FrameSchema, create(FrameSchema, { ids: [7] }))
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
      const frame = create(FrameSchema, { ids: [1], body: { case: 'pong', value: { clockMs } } })
      assert.throws(() => decodeOne(toBinary(FrameSchema, frame)), DecodeError, String(clockMs))
    }
  })

  test('an integer above 2^53 is refused', () => {
    const value = { coordinate: [{ ttlMs: 2n ** 53n }] }
    const frame = create(FrameSchema, { ids: [1], body: { case: 'keys', value } })
    assert.throws(() => decodeOne(toBinary(FrameSchema, frame)), DecodeError)
  })

  const brokenBatches = {
    'fewer ids than entries': { ids: [1], value: { read: [{}, {}] } },
    'more ids than entries': { ids: [1, 2], value: { read: [{}] } },
    'entries of two kinds': { ids: [1], value: { read: [{}], accept: [{}] } }
  }
  for (const [what, { ids, value }] of Object.entries(brokenBatches)) {
    test(`a batch with ${what} is refused`, () => {
      const frame = create(FrameSchema, { ids, body: { case: 'keys', value } })
      assert.throws(() => decodeLinkMessage(messageOf(toBinary(FrameSchema, frame))), DecodeError)
    })
  }

  test('a batch of several entries with an attachment is refused', () => {
    const value = { replicate: [{}, {}] }
    const frame = create(FrameSchema, { ids: [1, 2], body: { case: 'keys', value } })
    const message = messageOf(toBinary(FrameSchema, frame), Buffer.from('object'))
    assert.throws(() => decodeLinkMessage(message), DecodeError)
  })

  test('an unknown failure code becomes an internal error', () => {
    const value = { code: 'from_the_future', message: 'what' }
    const frame = create(FrameSchema, { ids: [1], body: { case: 'failure', value } })
    const { body } = decodeOne(toBinary(FrameSchema, frame))
    assert.deepEqual(body, { kind: 'failure', code: 'internal', message: 'what', details: '' })
    for (const code of ['__proto__', 'constructor', 'toString']) {
      const tricky = create(FrameSchema, { ids: [1], body: { case: 'failure', value: { code } } })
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
  const { coordinate, relay, read } = KeyBatchSchema.field
  const { keys, ids } = FrameSchema.field
  const batchOfKeys = (content: Buffer) => messageOf(field(keys.number, content))
  const messages = {
    frames: repeated(field(1, field(keys.number))),
    keys: messageOf(repeated(field(keys.number))),
    ids: messageOf(field(ids.number, Buffer.alloc(frameEntriesMax + 1))),
    read: batchOfKeys(repeated(field(read.number))),
    receivers: batchOfKeys(field(relay.number, repeated(field(5)))),
    meta: batchOfKeys(field(coordinate.number, repeated(field(6)))),
    'a write': batchOfKeys(field(coordinate.number, repeated(field(91)))),
    'a value': batchOfKeys(field(coordinate.number, field(91, repeated(field(3)).subarray(0, 66))))
  }
  for (const [what, message] of Object.entries(messages)) {
    test(`too many entries are refused: ${what}`, () => {
      assert.throws(() => decodeLinkMessage(message), new RegExp(`${what} has more than \\d+`))
    })
  }
})
