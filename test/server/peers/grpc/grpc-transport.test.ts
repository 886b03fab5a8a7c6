import { createGrpcTransport } from '../../../../server/peers/grpc/transport.ts'
import { freePorts } from '../../../processes/harness/free-ports.ts'
import { transportSuite } from './transport-suite.ts'

transportSuite('gRPC transport', async () => {
  const transport = createGrpcTransport({ tls: null })
  return {
    dialer: transport,
    acceptor: transport,
    anyAddress: '127.0.0.1:0',
    deadAddress: `127.0.0.1:${await freePorts(1)}`,
    run: (body) => body
  }
})
