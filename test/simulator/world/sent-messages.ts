// Decodes the messages that `SimNetwork.onReceive` reports.

import type { DescMessage, Message, MessageShape } from '@bufbuild/protobuf'
import { messageBytesMax } from '../../../core/limits.ts'
import { decodeMessage } from '../../../core/protobuf.ts'
import { entrySchemaOf } from '../../../server/peers/batch-stream.ts'
import { type PeerRoute, unpack } from '../../../server/peers/message-stream.ts'
import { fromMessage, responseKindOf } from '../../../server/peers/request-codec.ts'
import {
  probeMethod,
  type Request,
  type Response,
  sessionMethod
} from '../../../server/peers/requests.ts'
import { PeerTraffic } from '../../../server/peers/traffic.ts'
import type { MessageOrigin } from './sim-endpoint.ts'

/** A route without compression, whose traffic is not looked at. */
export const plainRoute: PeerRoute = {
  traffic: new PeerTraffic(),
  compresses: () => false,
  onHeard() {}
}

export function decodeSent<Schema extends DescMessage>(
  schema: Schema,
  bytes: Uint8Array
): MessageShape<Schema> {
  return decodeMessage(schema, unpack(bytes, plainRoute, messageBytesMax.call))
}

/** Returns the requests or responses in a message, without the contents of chunks. A handshake, a session and a probe have none. */
export function bodiesIn(bytes: Uint8Array, about: MessageOrigin | null): (Request | Response)[] {
  if (about === null || about.method === sessionMethod || about.method === probeMethod) return []
  const { method, sender } = about
  const schema = sender === 'client' ? method.input : method.output
  const entrySchema = entrySchemaOf(schema)
  const kind = sender === 'client' ? method.localName : responseKindOf(entrySchema)
  const message: Message & { entries?: Message[]; header?: { failures: Message[] } } = decodeSent(
    schema,
    bytes
  )
  if (entrySchema === schema) return [fromMessage(kind, message)]
  return [
    ...(message.entries ?? []).map((entry) => fromMessage(kind, entry)),
    ...(message.header?.failures ?? []).map((failure) => fromMessage('failure', failure))
  ]
}
