import assert from 'node:assert/strict'
import { test } from 'node:test'
import { decodeMessage } from '../../core/protobuf.ts'
import { KeysListedSchema, ListedKeySchema } from '../../proto/gen/anneal/peer/v1/peer_pb.ts'

/** Returns a KeysListed message with `count` copies of one key. */
const keys = (count: number) => Buffer.alloc(4 * count, '0a021801', 'hex')

test('a limit counts the values of a field across all submessages', () => {
  const limits = new Map([[ListedKeySchema.field.live, 3]])
  assert.equal(decodeMessage(KeysListedSchema, keys(3), limits).keys.length, 3)
  assert.throws(() => decodeMessage(KeysListedSchema, keys(4), limits), /live has more than 3/)
})

test('a field without a limit of its own has the default limit', () => {
  assert.throws(
    () => decodeMessage(KeysListedSchema, keys(300_000)),
    /DecodeError: .*keys has more/
  )
})

test('values cannot evade the count through a wrong wire type or length', () => {
  const decode = (hex: string) => () => decodeMessage(KeysListedSchema, Buffer.from(hex, 'hex'))
  assert.throws(decode('08021801'), /DecodeError: .*wire type 0/)
  assert.throws(decode('0a011801'), /DecodeError: .*overruns ListedKey/)
})
