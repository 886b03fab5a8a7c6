import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { ClientHttp2Stream, Http2Session, OutgoingHttpHeaders } from 'node:http2'
import type { Metadata } from '@grpc/grpc-js'

/** Node.js publishes every outgoing HTTP/2 stream on this channel. */
const streamCreated = 'http2.client.stream.created'
const markKey = 'anneal-call'
let marks = 0

/**
 * Marks the metadata of a call, and reports the HTTP/2 session on which that call begins. Returns a function that stops this.
 * grpc-js tells neither how many bytes have arrived, nor whether a call has failed because of its connection.
 */
export function findSession(
  metadata: Metadata,
  onFound: (session: Http2Session) => void
): () => void {
  const mark = String(++marks)
  metadata.set(markKey, mark)
  const onStream = (message: unknown) => {
    const { stream, headers } = message as {
      stream: ClientHttp2Stream
      headers: OutgoingHttpHeaders
    }
    if (String(headers[markKey]) === mark && stream.session !== undefined) onFound(stream.session)
  }
  subscribe(streamCreated, onStream)
  return () => void unsubscribe(streamCreated, onStream)
}
