import { logVerbosity, setLogVerbosity } from '@grpc/grpc-js'
import type { Transport } from '../../../core/ports.ts'
import { dialGrpc } from './dial.ts'
import { GrpcListener } from './listener.ts'
import type { GrpcTransportOptions } from './options.ts'

/**
 * Connections between nodes as gRPC streams over HTTP/2, one stream and one TCP connection each. Messages are bytes
 * that pass through unread; nothing here authenticates, which is what the handshake on top is for.
 */
export function createGrpcTransport(options: GrpcTransportOptions): Transport {
  // It writes to stderr what strangers send, as often and as long as they like. What matters is told by events, and logged.
  setLogVerbosity(logVerbosity.NONE)
  return {
    listen: async (address, acceptor) => {
      const listener = new GrpcListener(acceptor, options)
      await listener.listen(address)
      return listener
    },
    dial: (address, channel, events) => dialGrpc(address, channel, events, options)
  }
}
