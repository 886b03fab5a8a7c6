import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { parseRestoreOrder } from '../../../backup/read/restore-order.ts'
import { DecodeError } from '../../../core/errors.ts'

/** The orders of both passes of two restores, one on each line. */
const orders = readFileSync(new URL('testdata/orders.jsonl', import.meta.url), 'utf8')
  .trim()
  .split('\n')

test('a member accepts the orders of both passes', () => {
  assert.equal(orders.length, 4)
  for (const json of orders)
    assert.deepEqual(parseRestoreOrder(Buffer.from(json)), JSON.parse(json))
})

test('a member refuses an order that lacks a field, or has one of another type', () => {
  const order = JSON.parse(orders.at(-1) ?? '')
  const forgeries = [
    ...Object.keys(order).flatMap((field) => [{ [field]: undefined }, { [field]: [] }]),
    ...['bucket', 'prefix', 'into', 'ifAbsent', 'dryRun', 'reviveSeconds'].map((field) => ({
      request: { [field]: [] }
    })),
    ...Object.keys(order.writes).map((field) => ({ writes: { ...order.writes, [field]: 1 } })),
    { ranges: 0 }
  ]
  for (const json of ['', 'null', ...forgeries.map((one) => JSON.stringify({ ...order, ...one }))])
    assert.throws(() => parseRestoreOrder(Buffer.from(json)), DecodeError, json)
})
