import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTick } from 'node:timers/promises'
import { joinBatch, loadOf } from '../../../server/gateway/tick-batching.ts'
import { systemTimers } from '../../../server/process/system-ports.ts'

/** The order of events for requests that arrive in one tick and each send a message at its end. */
async function orderOf(requests: number, bytes = 0): Promise<string[]> {
  const order: string[] = []
  const send = () => order.push('sent')
  const carryOut = async () => {
    await joinBatch({ group: 'shop', address: 'a' }, loadOf(bytes))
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

test('a single request runs and sends in the same tick', async () => {
  assert.deepEqual(await orderOf(1), ['begun', 'sent', ...ticks])
})

test('all requests of a batch run before anything is sent', async () => {
  assert.deepEqual(await orderOf(2), ['begun', 'begun', 'sent', 'sent', ...ticks])
})

test('one batch sends before the next one runs', async () => {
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

test('the backlog of one access token does not delay another', async () => {
  const order: string[] = []
  const join = (group: string) =>
    joinBatch({ group, address: 'a' }, 1).then(() => order.push(group))
  await Promise.all(['flood', 'flood', 'flood', 'shop'].map(join))
  assert.deepEqual(order, ['flood', 'shop', 'flood', 'flood'])
})
