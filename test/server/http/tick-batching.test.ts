import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTick } from 'node:timers/promises'
import { joinBatch } from '../../../server/http/tick-batching.ts'
import { systemTimers } from '../../../server/process/system-ports.ts'

/** What happens in which order when so many requests come in one tick, each of which sends something at the end. */
async function orderOf(requests: number, bytes?: number): Promise<string[]> {
  const order: string[] = []
  const send = () => order.push('sent')
  const carryOut = async () => {
    await joinBatch(bytes)
    order.push('begun')
    systemTimers.atEndOfTick(send)
  }
  const ended = Array.from({ length: requests }, carryOut)
  for (let tick = 1; tick <= 3; tick++) {
    await nextTick()
    order.push(`tick ${tick}`)
  }
  await Promise.all(ended)
  return order
}

const ticks = ['tick 1', 'tick 2', 'tick 3']

test('a request that comes alone is carried out, and sends what it has to, in the same tick', async () => {
  assert.deepEqual(await orderOf(1), ['begun', 'sent', ...ticks])
})

test('several are carried out before anything is sent', async () => {
  assert.deepEqual(await orderOf(2), ['begun', 'begun', 'sent', 'sent', ...ticks])
})

test('of many, what the first ones send is on its way before the others are carried out', async () => {
  const some = (count: number) => [
    ...Array.from({ length: count }, () => 'begun'),
    ...Array.from({ length: count }, () => 'sent')
  ]
  const expected = [...some(32), 'tick 1', ...some(32), 'tick 2', ...some(6), 'tick 3']
  assert.deepEqual(await orderOf(70), expected)
})

test('a large value is written in a tick of its own', async () => {
  const expected = ['tick 1', 'tick 2', 'tick 3'].flatMap((tick) => ['begun', 'sent', tick])
  assert.deepEqual(await orderOf(3, 1024 * 1024), expected)
})
