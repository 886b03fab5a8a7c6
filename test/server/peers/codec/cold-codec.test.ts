import assert from 'node:assert/strict'
import { test } from 'node:test'
import { create, toBinary } from '@bufbuild/protobuf'
import { DecodeError } from '../../../../core/errors.ts'
import { PongSchema } from '../../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { decodeColdBody } from '../../../../server/peers/codec/cold-codec.ts'

test('a clock out of range is refused', () => {
  for (const clockMs of [Number.POSITIVE_INFINITY, Number.NaN, 1e300, -1]) {
    const pong = toBinary(PongSchema, create(PongSchema, { clockMs }))
    assert.throws(() => decodeColdBody('pong', pong), DecodeError, String(clockMs))
  }
})
