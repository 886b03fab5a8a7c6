import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTick } from 'node:timers/promises'
import { arrived } from '../../../server/http/tick-batching.ts'
import { systemTimers } from '../../../server/process/system-ports.ts'

/** What happens in which order when so many requests come in one turn, each of which sends something at the end. */
async function orderOf(requests: number, bytes?: number): Promise<string[]> {
  const order: string[] = []
  const send = () => order.push('sent')
  const carryOut = async () => {
    await arrived.end(bytes)
    order.push('begun')
    systemTimers.atEndOfTick(send)
  }
  const ended = Array.from({ length: requests }, carryOut)
  for (let turn = 1; turn <= 3; turn++) {
    await nextTick()
    order.push(`turn ${turn}`)
  }
  await Promise.all(ended)
  return order
}

const turns = ['turn 1', 'turn 2', 'turn 3']

test('a request that comes alone is carried out, and sends what it has to, in the same turn', async () => {
  assert.deepEqual(await orderOf(1), ['begun', 'sent', ...turns])
})

test('several are carried out before anything is sent', async () => {
  assert.deepEqual(await orderOf(2), ['begun', 'begun', 'sent', 'sent', ...turns])
})

test('of many, what the first ones send is on its way before the others are carried out', async () => {
  const some = (count: number) => [
    ...Array.from({ length: count }, () => 'begun'),
    ...Array.from({ length: count }, () => 'sent')
  ]
  const expected = [...some(32), 'turn 1', ...some(32), 'turn 2', ...some(6), 'turn 3']
  assert.deepEqual(await orderOf(70), expected)
})

test('a large value is written in a turn of its own', async () => {
  const expected = ['turn 1', 'turn 2', 'turn 3'].flatMap((turn) => ['begun', 'sent', turn])
  assert.deepEqual(await orderOf(3, 1024 * 1024), expected)
})
