import { createGrpcTransport } from '../../../../server/peers/grpc/transport.ts'
import { freePorts } from '../../../processes/harness/free-ports.ts'
import { peerEndpoint } from '../../tls/certificates.ts'
import type { TransportHarness } from './transport-bench.ts'
import { transportSuite } from './transport-suite.ts'

const messageBytesMax = 8 * 1024 * 1024

transportSuite('gRPC transport with TLS', async (journal): Promise<TransportHarness> => {
  const tls = await peerEndpoint()
  // On a busy machine, forty handshakes at once take longer than the default timeout.
  const timeouts = { keepaliveMs: 10_000, connectTimeoutMs: 60_000 }
  const transport = createGrpcTransport({ messageBytesMax, ...timeouts, tls })
  return {
    dialer: transport,
    acceptor: transport,
    anyAddress: '127.0.0.1:0',
    deadAddress: `127.0.0.1:${await freePorts(1)}`,
    messageBytesMax,
    until: (condition) => journal.until(condition),
    stop: async () => {}
  }
})
