import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { describe, test } from 'node:test'
import { zstdCompressSync } from 'node:zlib'
import type { DescMethod } from '@bufbuild/protobuf'
import * as fc from 'fast-check'
import { noBytes } from '../../../core/bytes.ts'
import {
  batchBytesMax,
  linkRequestsInFlightMax,
  mebi,
  messageBytesMax
} from '../../../core/limits.ts'
import { CompressedSchema } from '../../../proto/gen/anneal/peer/v1/common_pb.ts'
import { entrySchemaOf } from '../../../server/peers/batch-stream.ts'
import { encodeMessage } from '../../../server/peers/message-stream.ts'
import { responseKindOf } from '../../../server/peers/request-codec.ts'
import {
  Cancellation,
  methods,
  type ReadRequest,
  type ReplicateRequest,
  type Request,
  type Response
} from '../../../server/peers/requests.ts'
import { lawRuns } from '../../core/law-runs.ts'
import { anyBodies, anyRequests, comparable } from './bodies.ts'
import { echo, noDeadline } from './grpc/connect.ts'
import { linkedPair } from './linked-pair.ts'

const name = Buffer.from('k')
const acknowledged = { kind: 'acknowledged', quarantined: noBytes } as const
const read: ReadRequest = {
  kind: 'read',
  bucket: name,
  key: name,
  objectHash: noBytes,
  fallback: false,
  reservedBytes: 0,
  waitMs: 0
}
const replicate = (object: Uint8Array): ReplicateRequest => ({
  kind: 'replicate',
  bucket: name,
  key: name,
  object,
  isHint: false,
  sender: ''
})
const readReply = (object: Uint8Array): Response => ({
  kind: 'readReply',
  same: false,
  object,
  withheldBytes: 0,
  damaged: false,
  watermark: noBytes,
  mayLackWrites: false
})
const noResponse = (reason: string) => ({ kind: 'noResponse', reason })

describe('a request and its response', () => {
  for (const compresses of [false, true]) {
    test(`arrive as they were sent (compressed: ${compresses})`, async () => {
      const { ask, settle, hooks } = await linkedPair({ compresses })
      const responses = Map.groupBy(
        await fc.sample(anyBodies, { numRuns: 2000, seed: 1 }),
        ({ kind }): string => kind
      )
      const law = fc.property(
        anyRequests,
        fc.nat(),
        fc.boolean(),
        async (request, choice, fails) => {
          const kind = fails
            ? 'failure'
            : responseKindOf(entrySchemaOf(methods[request.kind].output))
          const candidates = responses.get(kind) ?? responses.get('failure') ?? []
          const response = candidates[choice % candidates.length] as Response
          const arrived: unknown[] = []
          hooks.onCall = ({ request, origin, respond }) => {
            arrived.push(comparable(request), origin.epoch, origin.traceparent)
            respond(response)
          }
          const outcome = await settle(ask(request, 10_000, { traceparent: 'span' }))
          assert.deepEqual(arrived, [comparable(request), 'epoch', 'span'])
          assert.deepEqual(comparable(outcome), comparable(response))
        }
      )
      await fc.assert(law, lawRuns(300))
    })
  }

  test('may have objects of any size, and no message exceeds the limit', async () => {
    const { ask, settle, hooks, network, memory, time } = await linkedPair()
    let largest = 0
    network.onReceive = (_from, _to, { length }) => {
      largest = Math.max(largest, length)
    }
    for (const size of [
      64 * 1024 - 200,
      64 * 1024,
      224 * 1024 - 200,
      224 * 1024,
      256 * 1024 - 100,
      256 * 1024 + 1,
      20 * mebi
    ]) {
      const object = randomBytes(size)
      hooks.onCall = ({ request, respond }) => {
        if (request.kind !== 'replicate') return respond(readReply(object))
        assert.ok(object.equals(request.object))
        respond(acknowledged)
      }
      assert.equal((await settle(ask(replicate(object)))).kind, 'acknowledged')
      const reply = await settle(ask(read))
      assert.ok(reply.kind === 'readReply' && object.equals(reply.object))
    }
    assert.ok(largest <= messageBytesMax.batch, `${largest} bytes`)
    await time.advance(100)
    assert.equal(memory.replica.used, 0)
  })

  test('may be the rows of a backup, or metadata, beyond the limit of a call', async () => {
    const { ask, settle, hooks } = await linkedPair()
    const large = randomBytes(messageBytesMax.call + 5)
    hooks.onCall = ({ request, respond }) => {
      if (request.kind !== 'gossip')
        respond({ kind: 'leavesRead', frame: large, sums: name, damaged: [7], locked: [8] })
      else
        respond({
          ...request,
          kind: 'gossiped',
          next: '',
          digest: noBytes,
          isPartial: false,
          loss: ''
        })
    }
    const rows = await settle(ask({ kind: 'readLeaves', partition: 0, leaves: [7] }))
    assert.ok(rows.kind === 'leavesRead' && large.equals(rows.frame))
    assert.deepEqual([rows.damaged, rows.locked, rows.sums.length], [[7], [8], 1])
    const records = [{ kind: 'cluster', key: '', value: large }]
    const page = await settle(
      ask({
        kind: 'gossip',
        clusterId: '',
        records,
        wantsPage: false,
        groupDigests: noBytes,
        after: ''
      })
    )
    assert.ok(page.kind === 'gossiped' && large.equals(page.records[0]?.value ?? noBytes))
  })
})

describe('the requests of one tick', () => {
  test('count the bytes of their message, without the framing of the transport', async () => {
    const { ask, time, traffic } = await linkedPair()
    void ask(replicate(Buffer.of(1)))
    await time.advance(100)
    assert.equal(traffic.byCause.get('write')?.requestBytes, traffic.sent.bytes)
  })

  test('share a message, and each is answered when it is finished', async () => {
    const { ask, settle, calls, time, traffic } = await linkedPair()
    const outcomes = [1, 2, 3].map((n) => ask(replicate(Buffer.of(n))))
    await time.advance(100)
    assert.equal(traffic.sent.messages, 1)
    calls[2]?.respond(acknowledged)
    assert.equal((await settle(Promise.race(outcomes))).kind, 'acknowledged')
    const kinds = (await settle(Promise.all(outcomes))).map(({ kind }) => kind)
    assert.deepEqual(kinds, ['noResponse', 'noResponse', 'acknowledged'])
  })

  test('fill their messages, and count text by its bytes', async () => {
    const messagesFor = async (count: number, request: Request) => {
      const { ask, time, traffic, calls } = await linkedPair()
      for (let i = 0; i < count; i++) void ask(request)
      await time.advance(1000)
      assert.equal(calls.length, count)
      return traffic.sent.messages
    }
    assert.equal(await messagesFor(12, replicate(randomBytes(16_384))), 1)
    assert.equal(await messagesFor(4, replicate(randomBytes(100_000))), 2)
    assert.equal(await messagesFor(1, replicate(randomBytes(250_000))), 3)
    assert.equal(await messagesFor(100, { ...replicate(name), sender: '€'.repeat(1000) }), 2)
  })

  test('shrink on the way to another region, unless they are random', async () => {
    for (const [object, isSmaller] of [
      [Buffer.alloc(5000), true],
      [randomBytes(5000), false]
    ] as const) {
      const { ask, time, traffic } = await linkedPair({ compresses: true })
      void ask(replicate(object))
      await time.advance(100)
      assert.equal(traffic.sent.bytes < object.length, isSmaller)
    }
  })

  test('are refused beyond the limit of requests in flight', async () => {
    const { ask } = await linkedPair()
    for (let i = 0; i < linkRequestsInFlightMax; i++) void ask(read)
    assert.deepEqual(await ask(read), noResponse('overloaded'))
  })

  test('that expire while the link is blocked are not sent', async () => {
    const { ask, time, network, calls } = await linkedPair()
    network.cutOneWay('a', 'b')
    for (let i = 0; i < 400; i++) void ask(replicate(Buffer.alloc(50_000)), 1000)
    void ask(replicate(Buffer.of(7)), 60_000)
    await time.advance(2000)
    network.heal('a', 'b')
    await time.advance(2000)
    assert.ok(calls.length < 100, `${calls.length} requests have arrived`)
    assert.deepEqual(comparable(calls.at(-1)?.request), comparable(replicate(Buffer.of(7))))
  })

  test('are lost if their stream breaks, and the next ones open another', async () => {
    const { ask, settle, network, hooks } = await linkedPair()
    hooks.onCall = ({ respond }) => respond(readReply(noBytes))
    network.faults.lose = 1
    assert.deepEqual(await settle(ask(read)), noResponse('lost'))
    network.faults.lose = 0
    assert.equal((await settle(ask(read))).kind, 'readReply')
  })
})

describe('a large request', () => {
  /** Returns a pair whose receiver has no memory until `free` is called. */
  async function withoutMemory() {
    const pair = await linkedPair()
    const { replica } = pair.memory
    const others = [1, 2].map(() => replica.hold({ group: 'a', address: '' }))
    for (const hold of others) assert.ok(hold.tryReserve(replica.rules.limit))
    pair.hooks.onCall = ({ respond }) => respond(acknowledged)
    const free = () => {
      for (const hold of others) hold.release()
    }
    return { ...pair, free }
  }
  const large = replicate(Buffer.alloc(8 * mebi))

  test('stays with its sender until the receiver has memory, and delays no other', async () => {
    const { ask, settle, time, traffic, free, memory } = await withoutMemory()
    const outcome = ask(large)
    assert.equal((await settle(ask(replicate(name)))).kind, 'acknowledged')
    await time.advance(1000)
    assert.ok(traffic.sent.bytes < 1000)
    free()
    assert.equal((await settle(outcome)).kind, 'acknowledged')
    assert.equal(memory.replica.used, 0)
  })

  test('is refused before its deadline if no memory becomes free', async () => {
    const { ask, settle } = await withoutMemory()
    assert.deepEqual(await settle(ask(large)), noResponse('overloaded'))
  })

  test('is answered at every size around the limit of a shared stream', async () => {
    const { ask, settle, hooks } = await linkedPair()
    hooks.onCall = ({ respond }) => respond(acknowledged)
    for (let size = batchBytesMax - 120; size <= batchBytesMax + 8; size += 8)
      assert.equal(
        (await settle(ask(replicate(Buffer.alloc(size))))).kind,
        'acknowledged',
        `${size}`
      )
  })

  test('sends its data only after that of the earlier ones', async () => {
    const { ask, settle, hooks, network } = await linkedPair()
    hooks.onCall = ({ respond }) => respond(acknowledged)
    const chunks: number[] = []
    network.onReceive = (_from, _to, bytes) => {
      if (bytes.length > 1000) chunks.push(bytes.at(-1) ?? 0)
    }
    await settle(Promise.all([1, 2, 3].map((n) => ask(replicate(Buffer.alloc(16 * mebi, n))))))
    // The last chunks of one request may be in transit together with the first of the next.
    const firstThird = chunks.slice(0, chunks.length / 3)
    assert.ok(new Set(firstThird).size < 3, `${chunks}`)
  })

  test('keeps its memory booked while its data arrives', async () => {
    const { connection, time, memory } = await linkedPair()
    const stream = connection.open(methods.replicate, noDeadline)
    const send = (fields: object) => stream.send(encodeMessage(methods.replicate.input, fields))
    const { limit } = memory.replica.rules
    const bytes = Math.min(limit, 64 * mebi)
    void send({ header: { ids: [1], fieldLengths: [0, 0, bytes], waitMs: 1000 }, entries: [{}] })
    await time.advance(100)
    const rival = memory.replica.hold({ group: 'other', address: '' })
    void rival.reserve(limit, 60_000)
    for (let i = 0; i < 20; i++) {
      void send({ chunk: Buffer.alloc(128 * 1024) })
      await time.advance(500)
      assert.equal(memory.replica.used - rival.amount, bytes)
    }
  })

  test('that is cancelled halfway is dropped, and does not count as malformed', async () => {
    const { ask, settle, time, network, memory, calls, malformed } = await linkedPair()
    const cancellation = new Cancellation()
    network.onReceive = (_from, _to, { length }) => {
      if (length > 1000) cancellation.cancel()
    }
    const outcome = ask(replicate(Buffer.alloc(32 * mebi)), 10_000, { cancellation })
    assert.deepEqual(await settle(outcome), noResponse('timeout'))
    await time.advance(1000)
    assert.deepEqual([calls, malformed, memory.replica.used], [[], [], 0])
  })

  test('that is cancelled stops waiting for memory', async () => {
    const { ask, settle, time, memory, free } = await withoutMemory()
    const cancellation = new Cancellation()
    const outcome = ask(large, 10_000, { cancellation })
    await time.advance(100)
    assert.equal(memory.replica.waiting, 1)
    cancellation.cancel()
    assert.deepEqual(await settle(outcome), noResponse('timeout'))
    await time.advance(100)
    assert.equal(memory.replica.waiting, 0)
    free()
    assert.equal(memory.replica.used, 0)
  })
})

test('a peer that reads no responses gets only a bounded number of them prepared', async () => {
  const { connection, hooks, time, memory } = await linkedPair()
  let executed = 0
  hooks.onCall = ({ respond }) => {
    executed++
    respond(readReply(Buffer.alloc(mebi)))
  }
  const stream = connection.open(methods.read, noDeadline)
  for (let id = 0; id < 200; id++)
    void stream.send(encodeMessage(methods.read.input, { header: { ids: [id] }, entries: [{}] }))
  await time.advance(5000)
  assert.ok(executed > 0 && executed < 30, `${executed} reads were executed`)
  stream.cancel()
  await time.advance(5000)
  assert.equal(memory.replica.used, 0)
})

describe('a message ends its call and nothing else if it has', () => {
  const reads = (fields: object) => encodeMessage(methods.read.input, fields)
  const writes = (entry: object) =>
    encodeMessage(methods.coordinate.input, { header: { ids: [1] }, entries: [entry] })
  const many = (count: number) => Array.from({ length: count }, () => ({}))
  const inflatesTo = (bytes: number) =>
    encodeMessage(CompressedSchema, { zstd: zstdCompressSync(Buffer.alloc(bytes)) })
  const one = { ids: [1] }
  const cases: Record<string, [DescMethod, ...Uint8Array[]]> = {
    'no valid encoding': [methods.read, Buffer.alloc(20, 0xff)],
    'no valid encoding in a unary call': [methods.askStatus, Buffer.alloc(20, 0xff)],
    'text that is not UTF-8': [methods.askStatus, Buffer.of(0x0a, 2, 0xc3, 0x28)],
    'too many bytes for a batch': [
      methods.read,
      reads({ chunk: Buffer.alloc(messageBytesMax.batch) })
    ],
    'too many bytes once it is inflated': [methods.read, inflatesTo(messageBytesMax.batch + 1)],
    'too many bytes once it is inflated in a unary call': [
      methods.askStatus,
      inflatesTo(100 * mebi)
    ],
    'fewer ids than entries': [methods.read, reads({ header: one, entries: many(2) })],
    'more ids than entries': [methods.read, reads({ header: { ids: [1, 2] }, entries: many(1) })],
    'too many entries': [
      methods.read,
      reads({ header: { ids: many(257).map((_, id) => id) }, entries: many(257) })
    ],
    'chunks for several entries': [
      methods.read,
      reads({ header: { ids: [1, 2], fieldLengths: [0, 0, 0] }, entries: many(2) })
    ],
    'too few field lengths': [
      methods.read,
      reads({ header: { ...one, fieldLengths: [1] }, entries: many(1) })
    ],
    'too long a field': [
      methods.read,
      reads({ header: { ...one, fieldLengths: [0, 0, 2 ** 30], waitMs: 0 }, entries: many(1) })
    ],
    'a long field without a reservation': [
      methods.read,
      reads({ header: { ...one, fieldLengths: [0, 0, 300_000] }, entries: many(1) })
    ],
    'another batch in the place of its chunks': [
      methods.read,
      reads({ header: { ...one, fieldLengths: [0, 0, 300_000], waitMs: 0 }, entries: many(1) }),
      reads({ header: one, entries: many(1) })
    ],
    'an integer above 2^53': [methods.coordinate, writes({ ttlMs: 2n ** 53n })],
    'too many meta entries': [methods.coordinate, writes({ meta: many(33) })],
    'too many siblings': [methods.coordinate, writes({ siblings: Buffer.alloc(4 * 1025) })]
  }
  for (const [title, [method, ...messages]] of Object.entries(cases)) {
    test(title, async () => {
      const { connection, ask, settle, calls, time, malformed, memory } = await linkedPair()
      const other = ask(read)
      const stream = connection.open(method, noDeadline)
      for (const message of messages) void stream.send(message)
      const readAll = async () => {
        while ((await stream.receive()) !== null);
      }
      await assert.rejects(settle(readAll()), { code: 'bad_request' })
      await time.advance(100)
      assert.deepEqual([calls.length, malformed.length, memory.replica.used], [1, 1, 0])
      calls[0]?.respond(readReply(noBytes))
      assert.equal((await settle(other)).kind, 'readReply')
    })
  }
})

describe('a response', () => {
  /** Asks a peer that answers the first batch with this message. */
  async function outcomeOf(request: Request, response: Record<string, unknown>) {
    const { ask, settle } = await linkedPair({
      handler: {
        answer: echo.answer,
        async serve(method, stream) {
          await stream.receive()
          await stream.send(encodeMessage(method.output, response))
          await stream.ended
        }
      }
    })
    return settle(ask(request))
  }

  test('with a clock out of range counts as lost', async () => {
    for (const timeMs of [Infinity, NaN, 1e300, -1]) {
      const response = { header: { ids: [1] }, entries: [{ timeMs }] }
      assert.deepEqual(
        await outcomeOf({ kind: 'resign', partition: 0 }, response),
        noResponse('lost')
      )
    }
  })

  test('with an unknown failure code is an internal error', async () => {
    for (const code of ['from_the_future', '__proto__', 'constructor']) {
      const response = { header: { failedIds: [1], failures: [{ code, message: 'what' }] } }
      assert.deepEqual(await outcomeOf(read, response), {
        $typeName: undefined,
        kind: 'failure',
        code: 'internal',
        message: 'what',
        details: ''
      })
    }
  })
})
