import { create, fromBinary, type MessageInitShape, toBinary } from '@bufbuild/protobuf'
import { ownBytes } from '../../../core/bytes.ts'
import { checkInput, DecodeError } from '../../../core/errors.ts'
import {
  type Handshake,
  type HandshakeSchema,
  type Hello,
  HelloSchema,
  LinkMessageSchema
} from '../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { timeMsMax } from '../../../storage/versions/timestamp.ts'
import { validateClusterId } from '../../cluster/cluster-metadata.ts'

const handshakeBytesMax = 16 * 1024

/** A node's description of itself, including any fields that a later release has added. */
export type Greeting = Hello

/** One message of a handshake. `case` is its name in peer.proto. */
export type HandshakeStep = Handshake['step']

export function encodeHandshake(
  step: Exclude<MessageInitShape<typeof HandshakeSchema>['step'], undefined>
): Uint8Array {
  return toBinary(LinkMessageSchema, create(LinkMessageSchema, { handshake: { step } }))
}

export function createGreeting(fields: MessageInitShape<typeof HelloSchema>): Greeting {
  return create(HelloSchema, fields)
}

/** Returns the bytes that the handshake proofs cover. */
export function encodeGreeting(greeting: Greeting): Uint8Array {
  return toBinary(HelloSchema, greeting)
}

/** Errors: DecodeError for anything that is not a handshake message. */
export function decodeHandshake(bytes: Uint8Array): HandshakeStep {
  // The sender is not authenticated yet.
  if (bytes.length > handshakeBytesMax) {
    throw new DecodeError(`a handshake of ${bytes.length} bytes is too large`)
  }
  // A copy, so that a long-lived greeting does not pin the socket's buffer.
  const step = parse(ownBytes(bytes)).handshake?.step
  checkInput(step?.case !== undefined, 'a message that is not part of a handshake')
  if (step.case === 'hello') checkGreeting(step.value)
  if (step.case === 'welcome') checkGreeting(step.value.hello)
  if (step.case === 'accepted') checkClock(step.value.clockMs)
  return step
}

/** Parses a handshake message. It keeps unknown fields, because the proofs cover them. */
function parse(bytes: Uint8Array) {
  try {
    return fromBinary(LinkMessageSchema, bytes)
  } catch (thrown) {
    throw new DecodeError(`not a peer message: ${thrown}`)
  }
}

/** Returns a clock reading of the sender. Errors: DecodeError if it is out of range. */
export function checkClock(clockMs: number): number {
  if (clockMs >= 0 && clockMs <= timeMsMax) return clockMs
  throw new DecodeError(`a clock of ${clockMs} ms is out of range`)
}

// Refusals and logs quote the greeting of an unauthenticated sender.
const greetingTextMax = 256
const greetingBytesMax = 64

function checkGreeting(hello: Hello | undefined): void {
  checkInput(hello !== undefined, 'a welcome without a greeting')
  const { clusterName, replicas, nodeId, peerAddress, release, nonce, process } = hello
  for (const text of [clusterName, replicas, nodeId, release, peerAddress, ...hello.seeds]) {
    checkInput(text.length <= greetingTextMax, 'a text field of the greeting is too long')
  }
  for (const bytes of [nonce, process, ...hello.secretDigests]) {
    checkInput(bytes.length <= greetingBytesMax, 'a bytes field of the greeting is too long')
  }
  if (hello.clusterId !== '') validateClusterId(hello.clusterId)
}
