import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { type TestContext, test } from 'node:test'
import type { Transport } from '../../../../core/ports.ts'
import type { LookUp } from '../../../../server/peers/grpc/name-table.ts'
import { createGrpcTransport } from '../../../../server/peers/grpc/transport.ts'
import { peerEndpoint } from '../../tls/certificates.ts'

const options = { messageBytesMax: 1024, keepaliveMs: 60_000 }
const ignored = { onOpen() {}, onMessage() {}, onDrain() {}, onClose() {} }
const loopback: LookUp = async () => ['127.0.0.1']

/** Resolves with `open`, or with the reason for which the dial has failed. */
async function outcomeOf(transport: Transport, address: string): Promise<string> {
  const outcome = Promise.withResolvers<string>()
  const events = { ...ignored, onOpen: () => outcome.resolve('open'), onClose: outcome.resolve }
  const connection = transport.dial(address, 'small', events)
  return outcome.promise.finally(() => connection.close('done'))
}

/** Returns a port that accepts connections and never answers. */
async function silentPort(context: TestContext): Promise<number> {
  const server = createServer((socket) => socket.on('error', () => {}).resume())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  context.after(() => server.close())
  return (server.address() as AddressInfo).port
}

test('a dial that times out names the step that it waited for', async (context) => {
  const address = `n1.test:${await silentPort(context)}`
  const hasty = { ...options, connectTimeoutMs: 500 }
  const transports = [
    createGrpcTransport({ ...hasty, tls: null, lookUp: () => new Promise(() => {}) }),
    createGrpcTransport({ ...hasty, tls: await peerEndpoint(), lookUp: loopback }),
    createGrpcTransport({ ...hasty, tls: null, lookUp: loopback })
  ]
  const reasons = await Promise.all(transports.map((transport) => outcomeOf(transport, address)))
  const steps = reasons.map((reason) => reason.split('waited for ')[1])
  assert.deepEqual(steps, ['the name server', 'TLS', 'the handshake'])
})

test('at a remembered IP address, the certificate must still have the name', async (context) => {
  // The certificate names localhost and 127.0.0.1.
  const tls = await peerEndpoint()
  const lookUp = () => Promise.reject(new Error('EAI_AGAIN'))
  const transport = createGrpcTransport({ ...options, connectTimeoutMs: 60_000, tls, lookUp })
  const listener = await transport.listen('127.0.0.1:0', (incoming) => {
    transport.noteOrigin?.('localhost:1', incoming)
    transport.noteOrigin?.('other.test:1', incoming)
    return ignored
  })
  context.after(() => listener.close())
  const [, port] = listener.address.split(':')
  assert.match(await outcomeOf(transport, `localhost:${port}`), /name server gave no address/)
  assert.equal(await outcomeOf(transport, listener.address), 'open')
  assert.equal(await outcomeOf(transport, `localhost:${port}`), 'open')
  assert.match(await outcomeOf(transport, `other.test:${port}`), /certificate is refused/)
})
