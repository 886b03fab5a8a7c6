import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { create, toBinary } from '@bufbuild/protobuf'
import { linkRequestsInFlightMax } from '../../../core/limits.ts'
import type { Connection, Timers } from '../../../core/ports.ts'
import { FrameSchema } from '../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { encodeFrame } from '../../../server/peers/codec/frame-codec.ts'
import type { Frame, Request, Response } from '../../../server/peers/codec/frames.ts'
import { encodeBatch, LinkDecoder } from '../../../server/peers/codec/link-codec.ts'
import { PeerAcceptor } from '../../../server/peers/peer-acceptor.ts'
import { acceptorOptions, dialedBy } from '../../simulator/fuzz/handshake-targets.ts'
import { ampleMemory } from '../../support/request-memory.ts'
import { decodeLinkMessage } from './codec/link-messages.ts'

const timers: Timers = { set: () => ({}), clear: () => {}, atEndOfTick: (callback) => callback() }
const nothing = new Uint8Array()
const request: Request = {
  kind: 'read',
  bucket: Buffer.from('b'),
  key: Buffer.from('k'),
  objectHash: nothing,
  fallback: false,
  reservedBytes: 0,
  waitMs: 0
}

/** A peer that sends requests but reads no responses until `takeAll`. */
class Stalled implements Connection {
  readonly channel = 'bulk'
  readonly remote = 'peer'
  readonly responses: Frame[] = []
  closedBecause: string | null = null
  handled = 0
  readonly #decoder = new LinkDecoder()
  #takes = true
  #nextId = 1
  readonly #acceptor: PeerAcceptor

  constructor(responseBytes: number) {
    const object = Buffer.alloc(responseBytes)
    const read = {
      kind: 'readReply',
      same: false,
      withheldBytes: 0,
      damaged: false,
      mayLackWrites: false
    } as const
    const response: Response = { ...read, object, watermark: nothing }
    this.#acceptor = new PeerAcceptor(this, {
      routeTo: () => null,
      handshake: acceptorOptions,
      timers,
      memory: ampleMemory(timers),
      epoch: () => '0123456789abcdef',
      handle: (calls) => {
        this.handled += calls.length
        for (const { respond } of calls) respond(response)
      },
      onReady: () => {},
      onGone: () => {},
      onRefused: (_remote, _code, detail) => assert.fail(detail)
    })
    for (const message of dialedBy(0)) this.#acceptor.onMessage(message)
    this.#takes = false
  }

  send(message: Uint8Array): boolean {
    if (this.#nextId > 1) this.responses.push(...decodeLinkMessage(message, this.#decoder))
    return this.#takes
  }

  close(reason: string): void {
    this.closedBecause ??= reason
  }

  ask(times: number): void {
    for (let i = 0; i < times && this.closedBecause === null; i++) {
      const frame = encodeFrame({ id: this.#nextId++, epoch: '0123456789abcdef', body: request })
      this.#acceptor.onMessage(encodeBatch([frame]))
    }
  }

  askWith(body: Request | Response): void {
    this.#acceptor.onMessage(encodeBatch([encodeFrame({ id: this.#nextId++, epoch: '', body })]))
  }

  /** Sends an unknown request between two known ones. */
  askForNews(): void {
    const known = () => encodeFrame({ id: this.#nextId++, epoch: '', body: request })
    const [before, added, after] = [known(), known(), known()]
    // The decoder skips an unknown body, which leaves a frame without one.
    const message = toBinary(FrameSchema, create(FrameSchema, { ids: [...added.ids] }))
    const unknown = { ...added, message }
    this.#acceptor.onMessage(encodeBatch([before, unknown, after]))
  }

  takeAll(): void {
    this.#takes = true
    this.#acceptor.onDrain()
  }
}

describe('responses that a peer does not read', () => {
  test('are bounded in size, and every request still gets one', () => {
    const mebi = 1024 * 1024
    const peer = new Stalled(mebi)
    peer.ask(200)
    assert.ok(peer.handled < 70, `${peer.handled} MiB of responses are held`)
    peer.takeAll()
    assert.equal(peer.responses.length, 200)
    const last = peer.responses.at(-1)?.body
    assert.ok(last?.kind === 'failure' && last.code === 'overloaded')
    peer.ask(1)
    assert.equal(peer.responses.at(-1)?.body.kind, 'readReply', 'served again')
  })

  test('count towards the limit of requests in flight', () => {
    const peer = new Stalled(1)
    peer.ask(3 * linkRequestsInFlightMax)
    assert.match(peer.closedBecause ?? '', /more requests in flight/)
  })
})

test('an unknown request fails without affecting the others in its message', () => {
  const peer = new Stalled(1)
  peer.takeAll()
  peer.askForNews()
  assert.equal(peer.closedBecause, null)
  const answers = peer.responses.map(({ id, body }) => [id, body.kind])
  assert.deepEqual(answers.sort(), [
    [1, 'readReply'],
    [2, 'failure'],
    [3, 'readReply']
  ])
})

test('a response in the place of a request is answered with an error', () => {
  const peer = new Stalled(1)
  peer.takeAll()
  peer.askWith({ kind: 'relayed', stored: 0 })
  const body = peer.responses[0]?.body
  assert.ok(body?.kind === 'failure' && body.code === 'bad_request')
  assert.match(body.message, /does not know this request/)
})
