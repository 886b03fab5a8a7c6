import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { test } from 'node:test'
import { create, toBinary } from '@bufbuild/protobuf'
import { DecodeError } from '../../../core/errors.ts'
import { linkMessageBytesMax, linkPayloadBytesMax } from '../../../core/limits.ts'
import type { Connection, Timers } from '../../../core/ports.ts'
import { LinkMessageSchema } from '../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { encodeFrame } from '../../../server/peers/codec/frame-codec.ts'
import type { Frame } from '../../../server/peers/codec/frames.ts'
import { encodePieces, LinkDecoder } from '../../../server/peers/codec/link-codec.ts'
import { FrameSender } from '../../../server/peers/frame-sender.ts'
import { decodeLinkMessage } from './codec/link-messages.ts'

const timers: Timers = { set: () => ({}), clear: () => {}, atEndOfTick: (callback) => callback() }

/** A link whose connection is full after every message. */
function slowLink(awaited: ReadonlySet<number>) {
  const decoder = new LinkDecoder()
  const received: Frame[] = []
  const lengths: number[] = []
  const connection: Connection = {
    channel: 'bulk',
    remote: 'peer',
    send: (message) => {
      lengths.push(message.length)
      received.push(...decodeLinkMessage(message, decoder))
      return false
    },
    close: () => {}
  }
  const sender = new FrameSender(connection, timers, (id) => awaited.has(id))
  const drain = () => {
    while (sender.waitingEntries > 0) sender.drained()
  }
  return { sender, received, lengths, drain }
}

function replicate(object: Buffer) {
  const name = Buffer.from('k')
  return { kind: 'replicate', bucket: name, key: name, object, synced: true, sender: 'n1' } as const
}

test('expired requests are dropped when the connection drains, even between two pieces', () => {
  const awaited = new Set([1, 2, 3, 4, 5])
  const { sender, received, drain } = slowLink(awaited)
  const body = replicate(Buffer.alloc(40 * 1024 * 1024))
  const other = { kind: 'askSchedule' } as const
  for (const id of [1, 2, 3]) sender.send(encodeFrame({ id, epoch: '', body }))
  for (const id of [4, 5]) sender.send(encodeFrame({ id, epoch: '', body: other }))
  sender.drained()
  assert.ok(sender.isOverfull)

  for (const id of [1, 3, 4]) awaited.delete(id)
  drain()
  assert.deepEqual(
    received.map(({ id }) => id),
    [2, 5]
  )
  assert.ok(!sender.isOverfull)
})

test('a large frame leaves in small messages and arrives whole, with or without an attachment', () => {
  const large = randomBytes(1_000_000)
  const bodies = [
    replicate(large),
    replicate(large.subarray(0, linkPayloadBytesMax)),
    { kind: 'antiEntropy', payload: large },
    { kind: 'notify', paths: [large, large] }
  ] as const
  for (const body of bodies) {
    const { sender, received, lengths, drain } = slowLink(new Set([1]))
    const frame = { id: 1, epoch: 'e', body }
    sender.send(encodeFrame(frame))
    drain()
    assert.deepEqual(received, [frame])
    assert.ok(lengths.every((length) => length <= linkMessageBytesMax))
  }
})

test('the frames for several replicas share a large value', () => {
  const body = replicate(Buffer.alloc(1_000_000))
  const frame = encodeFrame({ id: 1, epoch: 'e', body })
  assert.equal(frame.attachment, body.object)
  assert.ok(frame.message.length < 100)
})

test('a frame that lacks a piece is dropped, and a piece outside its message is refused', () => {
  const frame = encodeFrame({ id: 1, epoch: '', body: replicate(randomBytes(1_000_000)) })
  const decoder = new LinkDecoder()
  const pieces = [...encodePieces(frame)].toSpliced(2, 1)
  assert.ok(pieces.every((piece) => decoder.decode(piece).length === 0))
  for (const piece of [
    { totalBytes: 2 ** 31 },
    { totalBytes: 4, attachmentBytes: 5, data: Buffer.alloc(4) },
    { totalBytes: 4, offset: 2, data: Buffer.alloc(3) }
  ]) {
    const message = toBinary(LinkMessageSchema, create(LinkMessageSchema, { piece }))
    assert.throws(() => decoder.decode(message), DecodeError)
  }
})

test('the frames of a tick leave in one message when it ends', () => {
  const messages: number[][] = []
  const connection: Connection = {
    channel: 'small',
    remote: 'peer',
    send: (message) => messages.push(decodeLinkMessage(message).map(({ id }) => id)) > 0,
    close: () => {}
  }
  const tick: (() => void)[] = []
  const sender = new FrameSender(connection, { ...timers, atEndOfTick: (end) => tick.push(end) })
  const body = { kind: 'askSchedule' } as const
  for (const id of [1, 2]) sender.send(encodeFrame({ id, epoch: '', body }))
  assert.deepEqual(messages, [])
  for (const end of tick) end()
  assert.deepEqual(messages, [[1, 2]])
})
