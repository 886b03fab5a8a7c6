import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { test } from 'node:test'
import { zstdCompressSync } from 'node:zlib'
import { create, fromBinary, toBinary } from '@bufbuild/protobuf'
import { DecodeError } from '../../../../core/errors.ts'
import { linkMessageBytesMax, linkPayloadBytesMax } from '../../../../core/limits.ts'
import { LinkMessageSchema } from '../../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { compressMessage } from '../../../../server/peers/codec/link-codec.ts'
import { batchOf, decodeLinkMessage } from './link-messages.ts'

function messageWith(object: Buffer, frames = 1): Buffer {
  const body = { kind: 'inspected', state: '', object } as const
  return batchOf(Array(frames).fill({ id: 1, epoch: 'e', body }))
}

function wrap(compressed: Uint8Array): Uint8Array {
  return toBinary(LinkMessageSchema, create(LinkMessageSchema, { compressed }))
}

test('a compressed message follows the schema and has the same frames', () => {
  for (const size of [200, linkPayloadBytesMax - 100]) {
    const plain = messageWith(Buffer.alloc(size, 'anneal'))
    const compressed = compressMessage(plain)
    assert.ok(compressed.length < plain.length / 2)
    assert.ok(fromBinary(LinkMessageSchema, compressed).compressed.length > 0)
    assert.deepEqual(decodeLinkMessage(compressed), decodeLinkMessage(plain))
  }
})

test('a message stays as it is if it is random', () => {
  const plain = messageWith(randomBytes(4096))
  assert.equal(compressMessage(plain), plain)
})

test('a hostile message is refused', () => {
  const valid = zstdCompressSync(messageWith(Buffer.alloc(1000)))
  const hostile = {
    bomb: wrap(zstdCompressSync(messageWith(Buffer.alloc(linkMessageBytesMax / 4), 4))),
    repeated: Buffer.concat([wrap(valid), wrap(valid)]),
    garbage: wrap(Buffer.from('not zstd at all'))
  }
  for (const [name, message] of Object.entries(hostile)) {
    assert.throws(() => decodeLinkMessage(message), DecodeError, name)
  }
  assert.deepEqual(decodeLinkMessage(wrap(zstdCompressSync(wrap(valid)))), [], 'inflated twice')
})
