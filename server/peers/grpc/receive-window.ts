import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { Http2Session, ServerHttp2Stream } from 'node:http2'
import type { Socket } from 'node:net'
import { receiveWindowBytes } from './calls.ts'

/** Node.js publishes every incoming HTTP/2 stream on this channel. */
const streamCreated = 'http2.server.stream.created'

/**
 * Raises the flow-control windows of the chosen incoming connections at their first call. Returns a function that stops this.
 *
 * The server of grpc-js ignores `grpc-node.flow_control_window`, and has no other way to reach its HTTP/2 sessions. With the
 * default window, a node could send only 64 KiB in each round trip. Delete this file once grpc-js honours the option
 * (docs/decisions/0109-grpc-services.md).
 */
export function widenReceiveWindows(isChosen: (socket: Socket) => boolean): () => void {
  const widened = new WeakSet<Http2Session>()
  const onStream = (message: unknown) => {
    const { session } = (message as { stream: ServerHttp2Stream }).stream
    if (session === undefined || session.destroyed || widened.has(session)) return
    if (!isChosen(session.socket)) return
    widened.add(session)
    session.settings({ initialWindowSize: receiveWindowBytes })
    session.setLocalWindowSize(receiveWindowBytes)
  }
  subscribe(streamCreated, onStream)
  return () => void unsubscribe(streamCreated, onStream)
}
