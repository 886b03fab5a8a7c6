import { create, type MessageInitShape, toBinary } from '@bufbuild/protobuf'
import { HelloSchema } from '../../../proto/gen/anneal/peer/v1/handshake_pb.ts'
import type { Greeting } from '../../../server/peers/handshake.ts'

export function createGreeting(fields: MessageInitShape<typeof HelloSchema>): Greeting {
  return create(HelloSchema, fields)
}

/** Returns the bytes that the proofs of a handshake cover. */
export function encodeGreeting(greeting: Greeting): Uint8Array {
  return toBinary(HelloSchema, greeting)
}
