import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { Http2Session, ServerHttp2Stream } from 'node:http2'
import type { Socket } from 'node:net'
import { linkRequestsInFlightMax } from '../../../core/limits.ts'
import { receiveWindowBytes } from './calls.ts'

/** Node.js publishes every incoming HTTP/2 stream on this channel. */
const streamCreated = 'http2.server.stream.created'
const maxConcurrentStreams = 2 * linkRequestsInFlightMax

/**
 * Raises the flow-control windows and the number of calls of the chosen connections at their first call. Returns a function that
 * stops this. The server of grpc-js ignores `grpc-node.flow_control_window`, and has one limit on calls for peers and strangers.
 * At a round trip of 100 ms, a node can send 0.4 MiB/s without the wider window, and 16 MiB/s with it.
 */
export function widenLimits(isChosen: (socket: Socket) => boolean): () => void {
  const widened = new WeakSet<Http2Session>()
  const onStream = (message: unknown) => {
    const { session } = (message as { stream: ServerHttp2Stream }).stream
    if (session === undefined || session.destroyed || widened.has(session)) return
    if (!isChosen(session.socket)) return
    widened.add(session)
    session.settings({ initialWindowSize: receiveWindowBytes, maxConcurrentStreams })
    session.setLocalWindowSize(receiveWindowBytes)
  }
  subscribe(streamCreated, onStream)
  return () => void unsubscribe(streamCreated, onStream)
}
