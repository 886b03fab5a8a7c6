import { create, fromBinary, type MessageInitShape, toBinary } from '@bufbuild/protobuf'
import { ownBytes } from '../../../core/bytes.ts'
import { DecodeError } from '../../../core/errors.ts'
import {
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

export type HandshakeStep =
  | { readonly step: 'hello'; readonly greeting: Greeting }
  | { readonly step: 'welcome'; readonly greeting: Greeting; readonly proof: Uint8Array }
  | { readonly step: 'proof'; readonly proof: Uint8Array }
  | { readonly step: 'accepted'; readonly clockMs: number }
  | { readonly step: 'refused'; readonly code: string; readonly detail: string }

export function encodeHandshake(step: HandshakeStep): Uint8Array {
  return toBinary(LinkMessageSchema, create(LinkMessageSchema, { handshake: toWire(step) }))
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
  switch (step?.case) {
    case 'hello':
      return { step: 'hello', greeting: greetingFrom(step.value) }
    case 'welcome':
      if (step.value.hello === undefined) throw new DecodeError('a welcome without a greeting')
      return { step: 'welcome', greeting: greetingFrom(step.value.hello), proof: step.value.proof }
    case 'proof':
      return { step: 'proof', proof: step.value.proof }
    case 'accepted':
      return { step: 'accepted', clockMs: checkClock(step.value.clockMs) }
    case 'refused':
      return { step: 'refused', code: step.value.code, detail: step.value.detail }
    default:
      throw new DecodeError('a message that is not part of a handshake')
  }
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

function greetingFrom(hello: Hello): Greeting {
  const { clusterName, replicas, nodeId, peerAddress, release, nonce, process } = hello
  for (const text of [clusterName, replicas, nodeId, release, peerAddress, ...hello.seeds]) {
    if (text.length > greetingTextMax)
      throw new DecodeError('a text field of the greeting is too long')
  }
  for (const bytes of [nonce, process, ...hello.secretDigests]) {
    if (bytes.length > greetingBytesMax)
      throw new DecodeError('a bytes field of the greeting is too long')
  }
  if (hello.clusterId !== '') validateClusterId(hello.clusterId)
  return hello
}

function toWire(value: HandshakeStep): MessageInitShape<typeof HandshakeSchema> {
  switch (value.step) {
    case 'hello':
      return { step: { case: 'hello', value: value.greeting } }
    case 'welcome':
      return { step: { case: 'welcome', value: { hello: value.greeting, proof: value.proof } } }
    case 'proof':
      return { step: { case: 'proof', value } }
    case 'accepted':
      return { step: { case: 'accepted', value } }
    case 'refused':
      return { step: { case: 'refused', value } }
  }
}
