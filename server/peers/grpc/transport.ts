import { logVerbosity, setLogVerbosity } from '@grpc/grpc-js'
import type { Transport } from '../../../core/ports.ts'
import { dialGrpc } from './dial.ts'
import { GrpcListener } from './listener.ts'
import type { GrpcTransportOptions } from './options.ts'

/**
 * Carries each connection as one gRPC stream on its own TCP connection. With TLS, both ends need a
 * certificate. The handshake then checks the cluster secret.
 */
export function createGrpcTransport(options: GrpcTransportOptions): Transport {
  // Otherwise grpc-js copies unauthenticated input to stderr without limit.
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
