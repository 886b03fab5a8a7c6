import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { create, type DescMessage, toBinary } from '@bufbuild/protobuf'
import { listLimitMax, messageBytesMax } from '../../core/limits.ts'
import { decodeMessage } from '../../core/protobuf.ts'
import { DotListsSchema } from '../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { KeysListedSchema } from '../../proto/gen/anneal/peer/v1/replica_pb.ts'

const decode = (hex: string) => decodeMessage(KeysListedSchema, Buffer.from(hex, 'hex'))

test('a truncated message is a DecodeError that names its type', () => {
  assert.throws(() => decode('0a051801'), /DecodeError: invalid KeysListed message/)
})

test('an unknown field is skipped, and not kept', () => {
  const message = decode('f807010a021801')
  assert.deepEqual([message.keys[0]?.live, message.$unknown], [true, undefined])
})

describe('a large message', () => {
  const bytes = messageBytesMax.call
  const decodeLarge =
    (schema: DescMessage, ...parts: Buffer[]) =>
    () =>
      decodeMessage(schema, Buffer.concat(parts))
  const emptyKeys = Buffer.alloc(bytes, '0a00', 'hex')

  test('is refused if its submessages or numbers would fill the heap', () => {
    assert.throws(decodeLarge(KeysListedSchema, emptyKeys), /DecodeError: .*too many values/)
    const numbers = [Buffer.from('2280808004', 'hex'), Buffer.alloc(bytes)]
    assert.throws(decodeLarge(DotListsSchema, ...numbers), /DecodeError: .*too many values/)
  })

  test('cannot hide values behind a wrong wire type or length', () => {
    const hidden = (schema: DescMessage, hex: string) =>
      decodeLarge(schema, Buffer.from(hex, 'hex'), emptyKeys)
    assert.throws(hidden(KeysListedSchema, '0802'), /DecodeError: .*wire type 0/)
    assert.throws(hidden(KeysListedSchema, '0a011801'), /DecodeError: .*premature EOF/)
    assert.throws(hidden(DotListsSchema, '220180'), /DecodeError: .*premature EOF/)
  })

  test('is decoded if it has as many values as a listing', () => {
    const keys = Array.from({ length: 2 * listLimitMax }, () => ({
      key: Buffer.alloc(100),
      objectHash: Buffer.alloc(16),
      live: true
    }))
    const encoded = toBinary(KeysListedSchema, create(KeysListedSchema, { keys }))
    assert.equal(decodeMessage(KeysListedSchema, encoded).keys.length, keys.length)
  })
})
