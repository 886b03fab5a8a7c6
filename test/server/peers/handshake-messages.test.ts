import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import * as fc from 'fast-check'
import { DecodeError } from '../../../core/errors.ts'
import { decodeHandshake, encodeHandshake, type Greeting } from '../../../server/peers/handshake.ts'
import { anyText } from '../../core/any-text.ts'
import { lawRuns } from '../../core/law-runs.ts'
import { mutate, mutations } from '../../storage/mutated-bytes.ts'
import { comparable } from './bodies.ts'
import { createGreeting, encodeGreeting } from './greetings.ts'

const plain = { noNullPrototype: true } as const
const bytes = fc.uint8Array({ maxLength: 40 })

const greetings: fc.Arbitrary<Greeting> = fc
  .record({
    protocolVersion: fc.nat({ max: 2 ** 32 - 1 }),
    featureLevel: fc.nat({ max: 2 ** 32 - 1 }),
    featureLevelMax: fc.nat({ max: 2 ** 32 - 1 }),
    clusterName: anyText,
    partitions: fc.nat({ max: 65536 }),
    replicas: anyText,
    nodeId: anyText,
    release: anyText,
    nonce: bytes,
    process: bytes
  })
  .map(createGreeting)

const clocks = fc.double({ min: 0, max: 1e15 })

const steps = fc.oneof(
  greetings.map((value) => ({ case: 'hello' as const, value })),
  fc
    .record({ hello: greetings, proof: bytes }, plain)
    .map((value) => ({ case: 'welcome' as const, value })),
  fc.record({ proof: bytes }, plain).map((value) => ({ case: 'proof' as const, value })),
  fc.record({ clockMs: clocks }, plain).map((value) => ({ case: 'accepted' as const, value })),
  fc
    .record({ code: anyText, detail: anyText }, plain)
    .map((value) => ({ case: 'refused' as const, value }))
)

describe('a handshake', () => {
  test('step survives a round trip', async () => {
    await fc.assert(
      fc.property(steps, (step) => {
        const decoded = decodeHandshake(encodeHandshake(step))
        assert.deepEqual(comparable(decoded), comparable(step))
      }),
      lawRuns(500)
    )
  })

  test('with a clock out of range is refused', () => {
    for (const clockMs of [Number.POSITIVE_INFINITY, Number.NaN, 1e300, -1]) {
      const accepted = encodeHandshake({ case: 'accepted', value: { clockMs } })
      assert.throws(() => decodeHandshake(accepted), DecodeError, String(clockMs))
    }
  })

  test('does not retain the input buffer', () => {
    const ids = { nonce: Buffer.alloc(16, 1), process: Buffer.alloc(16, 2) }
    const greeting = createGreeting({ clusterName: 'c', nodeId: 'n1', release: '1', ...ids })
    const message = encodeHandshake({ case: 'hello', value: greeting })
    const chunk = Buffer.concat([message, Buffer.alloc(65_536)])
    const decoded = decodeHandshake(chunk.subarray(0, message.length))
    assert.ok(decoded.case === 'hello')
    assert.equal(decoded.value.nonce.buffer.byteLength, message.length)
  })

  test('encodes different greetings differently, as the proofs require', async () => {
    await fc.assert(
      fc.property(greetings, greetings, (a, b) => {
        const same = JSON.stringify(comparable(a)) === JSON.stringify(comparable(b))
        assert.equal(encodeGreeting(a).toHex() === encodeGreeting(b).toHex(), same)
        const [again] = [decodeHandshake(encodeHandshake({ case: 'hello', value: a }))]
        assert.ok(again.case === 'hello')
        assert.equal(encodeGreeting(again.value).toHex(), encodeGreeting(a).toHex())
      }),
      lawRuns(300)
    )
  })

  test('of mutated or random bytes throws only DecodeError', async () => {
    const refuses = (message: Uint8Array): void => {
      try {
        decodeHandshake(message)
      } catch (thrown) {
        assert.ok(thrown instanceof DecodeError, `${message.toHex()}: ${thrown}`)
      }
    }
    await fc.assert(
      fc.property(steps, mutations, fc.uint8Array({ maxLength: 60 }), (step, spoil, random) => {
        refuses(mutate(encodeHandshake(step), spoil))
        refuses(random)
      }),
      lawRuns(3000)
    )
  })

  test('without a step is refused', () => {
    assert.throws(() => decodeHandshake(Buffer.alloc(0)), DecodeError)
  })
})
