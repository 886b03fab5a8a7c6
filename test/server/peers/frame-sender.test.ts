import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Connection, Timers } from '../../../core/ports.ts'
import { decodeLinkMessage, encodeFrame } from '../../../server/peers/codec/frame-codec.ts'
import { FrameSender } from '../../../server/peers/frame-sender.ts'

const timers: Timers = { set: () => ({}), clear: () => {}, atEndOfTick: (callback) => callback() }

test('expired requests are dropped when the connection drains', () => {
  const sent: number[] = []
  const awaited = new Set([1, 2, 3, 4])
  const connection: Connection = {
    channel: 'bulk',
    remote: 'peer',
    send: (message) => {
      sent.push(...decodeLinkMessage(message).map(({ id }) => id))
      return false
    },
    close: () => {}
  }
  const sender = new FrameSender(connection, timers, (id) => awaited.has(id))
  const object = Buffer.alloc(40 * 1024 * 1024)
  const body = {
    kind: 'replicate',
    bucket: object,
    key: object,
    object,
    synced: false,
    sender: ''
  } as const
  const other = { kind: 'askSchedule' } as const
  for (const id of [1, 2]) sender.send(encodeFrame({ id, epoch: '', body }))
  for (const id of [3, 4]) sender.send(encodeFrame({ id, epoch: '', body: other }))
  assert.deepEqual(sent, [1])
  assert.ok(sender.isOverfull)

  awaited.delete(2)
  awaited.delete(3)
  sender.drained()
  assert.deepEqual(sent, [1, 4])
  assert.equal(sender.waitingFrames, 0)
  assert.ok(!sender.isOverfull)
})

test('the frames of a batch leave in one message, before the tick ends', () => {
  const messages: number[][] = []
  const connection: Connection = {
    channel: 'small',
    remote: 'peer',
    send: (message) => messages.push(decodeLinkMessage(message).map(({ id }) => id)) > 0,
    close: () => {}
  }
  const sender = new FrameSender(connection, { ...timers, atEndOfTick: () => {} })
  const body = { kind: 'askSchedule' } as const
  sender.batch(() => {
    for (const id of [1, 2]) sender.send(encodeFrame({ id, epoch: '', body }))
  })
  assert.deepEqual(messages, [[1, 2]])
})
