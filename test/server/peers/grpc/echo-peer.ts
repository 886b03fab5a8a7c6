import { createGrpcTransport } from '../../../../server/peers/grpc/transport.ts'
import { admit, echo } from './connect.ts'

// An echo server for tests to pause and kill. It prints its address.
const transport = createGrpcTransport({ tls: null })
const listener = await transport.listen('127.0.0.1:0', (connection) => void admit(connection, echo))
process.stdout.write(`${listener.address}\n`)
process.stdin.on('end', () => process.exit()).resume()
