import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Transaction, type Values, whyNotSerializable } from './serializability.ts'

const at = (startMs: number, endMs: number, reads: Values, writes: Values = {}): Transaction => ({
  name: `${startMs}`,
  startMs,
  endMs,
  reads,
  writes
})
const both = { a: '1', b: '1' }

const possible = {
  'concurrent reads see all or nothing': [at(0, 9, {}, both), at(1, 2, { a: '' }), at(3, 4, both)],
  'an unknown write takes effect late': [
    at(0, Infinity, {}, both),
    at(1, 2, { a: '' }),
    at(8, 9, both)
  ],
  'an unknown delete explains a missing key': [
    at(0, 1, {}, both),
    at(2, Infinity, { b: '1' }, { a: '' }),
    at(3, 4, { a: '' })
  ]
}

const impossible = {
  'a torn write': [at(0, 9, {}, both), at(1, 2, { a: '1' }), at(3, 4, { b: '' })],
  'a torn write of unknown outcome': [at(0, Infinity, {}, both), at(1, 2, { a: '1', b: '' })],
  'a stale read': [at(0, 1, {}, both), at(2, 3, { a: '' })],
  'a write skew': [at(0, 9, { a: '' }, { b: '1' }), at(1, 8, { b: '' }, { a: '2' })],
  'an aborted write': [at(0, 1, { a: '7' })],
  'a write that takes effect twice': [
    at(0, 1, {}, both),
    at(2, 3, {}, { a: '2' }),
    at(4, 5, { a: '1' })
  ]
}

test('histories that have a serial order are accepted', () => {
  for (const [name, history] of Object.entries(possible))
    assert.equal(whyNotSerializable(history), null, name)
})

test('histories without a serial order are refused', () => {
  for (const [name, history] of Object.entries(impossible))
    assert.notEqual(whyNotSerializable(history), null, name)
})
