import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import {
  decodeResponse,
  encodeRequest,
  type FailureFrame,
  type RequestFields,
  type RequestStep,
  type ResponseFrame
} from '../../../repair/anti-entropy/messages.ts'
import { mutateFields } from '../../simulator/fuzz/field-mutations.ts'
import { SeededRandom } from '../../simulator/world/seeded-random.ts'
import { MemoryReplica, replicaWith } from './memory-replica.ts'
import { Pair } from './pair.ts'

/** Opens partition 0 at a responder and returns its reply to `step`. */
async function replyTo(step: RequestStep) {
  const pair = new Pair(new MemoryReplica(), replicaWith(50))
  const send = (fields: RequestFields) => {
    const { promise, resolve } = Promise.withResolvers<ResponseFrame | FailureFrame>()
    pair.deliver(encodeRequest({ session: Buffer.alloc(8), ...fields }), resolve)
    return pair.time.until(promise)
  }
  const value = { partitionRanges: [0, 1], roots: [Buffer.alloc(8)] }
  const reply = await send({ number: 1, step: { case: 'open', value } })
  assert.ok(reply.kind === 'antiEntropyReply')
  const opened = decodeResponse(reply).step
  assert.ok(opened.case === 'open')
  return send({ number: 2, partitions: [0], snapshots: [opened.value.snapshot], step })
}

describe('the responder accepts the last valid number and rejects the next', () => {
  const cases: Record<string, [number, (n: number) => RequestStep]> = {
    verify: [15, (value) => ({ case: 'verify', value })],
    open: [
      15,
      (n) => ({ case: 'open', value: { partitionRanges: [n, 1], roots: [Buffer.alloc(8)] } })
    ],
    descend: [
      15,
      (n) => ({ case: 'descend', value: { nodeDeltas: [n], childDigests: Buffer.alloc(80) } })
    ],
    compare: [1023, (n) => ({ case: 'compare', value: { leafDeltas: [n], rowCounts: [0] } })],
    transfer: [
      1023,
      (n) => ({ case: 'transfer', value: { leafDeltas: [n], keyDigests: Buffer.alloc(3) } })
    ],
    'pull to': [1024, (leafTo) => ({ case: 'pull', value: { leafTo } })],
    'pull from': [4, (leafFrom) => ({ case: 'pull', value: { leafFrom, leafTo: 5 } })]
  }
  for (const [name, [last, stepWith]] of Object.entries(cases)) {
    test(name, async () => {
      assert.equal((await replyTo(stepWith(last))).kind, 'antiEntropyReply')
      const reply = await replyTo(stepWith(last + 1))
      assert.equal(reply.kind === 'failure' && reply.code, 'bad_request')
    })
  }
})

test('a session with one corrupt message ends without an internal error and releases its locks', async () => {
  for (let seed = 0; seed < 200; seed++) {
    const random = new SeededRandom(`corrupt ${seed}`)
    const pair = new Pair(replicaWith(12), replicaWith(30))
    let countdown = random.int(14)
    const corrupt = <Frame extends { payload: Uint8Array }>(frame: Frame): Frame => {
      const bytes = Buffer.from(frame.payload)
      return countdown-- === 0 ? { ...frame, payload: mutateFields(random, bytes, bytes) } : frame
    }
    const codes = new Set<string>()
    const deliver = pair.deliver.bind(pair)
    pair.deliver = (frame, respond) =>
      deliver(corrupt(frame), (reply) => {
        if (reply.kind === 'failure') codes.add(reply.code)
        respond(reply.kind === 'failure' ? reply : corrupt(reply))
      })
    const { reason } = await pair.run({ partitions: [0, 1, 2, 3] })
    assert.ok(!codes.has('internal'), `seed ${seed}: ${reason}`)
    assert.doesNotMatch(reason, /undefined|not a function|belongs to the session/, `seed ${seed}`)
    await pair.time.pass(20_000)
    assert.equal(pair.ourLocks.held + pair.theirLocks.held, 0, `seed ${seed}`)
  }
})
