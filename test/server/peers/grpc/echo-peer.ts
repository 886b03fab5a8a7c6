import { createGrpcTransport } from '../../../../server/peers/grpc/transport.ts'

// An echo server for tests to pause and kill. It takes its keepalive interval in milliseconds and prints its address.
const keepaliveMs = Number(process.argv[2])
const transport = createGrpcTransport({ messageBytesMax: 1024 * 1024, keepaliveMs, tls: null })
const listener = await transport.listen('127.0.0.1:0', (connection) => ({
  onOpen: () => {},
  onMessage: (message) => {
    connection.send(message)
  },
  onDrain: () => {},
  onClose: () => {}
}))
process.stdout.write(`${listener.address}\n`)
process.stdin.on('end', () => process.exit()).resume()
