import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { type TestContext, test } from 'node:test'
import { messageOf } from '../../../../core/errors.ts'
import type { DialStep, Transport } from '../../../../core/ports.ts'
import type { LookUp } from '../../../../server/peers/grpc/name-table.ts'
import { createGrpcTransport } from '../../../../server/peers/grpc/transport.ts'
import { peerEndpoint } from '../../tls/certificates.ts'
import { admit, connect, echo, noDialEvents } from './connect.ts'

const loopback: LookUp = async () => ['127.0.0.1']

/** Resolves with `open`, or with the reason for which the dial has failed. */
function outcomeOf(transport: Transport, address: string): Promise<string> {
  return connect(transport, address).then((connection) => {
    connection.close('done')
    return 'open'
  }, messageOf)
}

/** Returns a port that accepts connections and never answers. */
async function silentPort(context: TestContext): Promise<number> {
  const server = createServer((socket) => {
    socket.on('error', () => {}).resume()
    context.after(() => socket.destroy())
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  context.after(() => server.close())
  return (server.address() as AddressInfo).port
}

/** Dials until the dial has reached a step, gives it up, and returns its steps. */
async function stepsUntil(transport: Transport, address: string, last: DialStep) {
  const reached = Promise.withResolvers<void>()
  const steps: DialStep[] = []
  const onStep = (step: DialStep) => {
    steps.push(step)
    if (step === last) reached.resolve()
  }
  const connection = transport.dial(address, 'small', { ...noDialEvents, onStep })
  await reached.promise
  connection.close('enough')
  assert.equal(await connection.closed, 'enough')
  return steps
}

test('a dial reports the step that it waits for, and in detail after a failure', async (context) => {
  const address = `n1.test:${await silentPort(context)}`
  const lost = createGrpcTransport({ tls: null, lookUp: () => new Promise<never>(() => {}) })
  assert.deepEqual(await stepsUntil(lost, address, 'the name server'), ['the name server'])
  for (const [last, tls] of [
    ['TLS', await peerEndpoint()],
    ['the handshake', null]
  ] as const) {
    const transport = createGrpcTransport({ tls, lookUp: loopback })
    assert.deepEqual(await stepsUntil(transport, address, 'the connection'), [
      'the name server',
      'the connection'
    ])
    assert.deepEqual(await stepsUntil(transport, address, last), [
      'the name server',
      'the TCP connection',
      last
    ])
  }
})

test('a link to a healthy peer takes one connection', async (context) => {
  const transport = createGrpcTransport({ tls: await peerEndpoint() })
  let accepted = 0
  const listener = await transport.listen('127.0.0.1:0', (one) => {
    accepted++
    void admit(one, echo)
  })
  context.after(() => listener.close())
  for (let i = 0; i < 3; i++) assert.equal(await outcomeOf(transport, listener.address), 'open')
  assert.equal(accepted, 3)
})

test('a dial takes the address of a name that answers', async (context) => {
  const transport = createGrpcTransport({
    tls: null,
    lookUp: async () => ['::1', '127.0.0.2', '127.0.0.1']
  })
  const listener = await transport.listen('127.0.0.1:0', (one) => void admit(one, echo))
  context.after(() => listener.close())
  assert.equal(await outcomeOf(transport, `n1.test:${listener.address.split(':')[1]}`), 'open')
})

test('at a remembered IP address, the certificate must still have the name', async (context) => {
  // The certificate names localhost and 127.0.0.1.
  const tls = await peerEndpoint()
  const lookUp = () => Promise.reject(new Error('EAI_AGAIN'))
  const transport = createGrpcTransport({ tls, lookUp })
  const listener = await transport.listen('127.0.0.1:0', (incoming) => {
    transport.noteOrigin?.('localhost:1', incoming)
    transport.noteOrigin?.('other.test:1', incoming)
    void admit(incoming, echo)
  })
  context.after(() => listener.close())
  const [, port] = listener.address.split(':')
  assert.match(await outcomeOf(transport, `localhost:${port}`), /name server gave no address/)
  assert.equal(await outcomeOf(transport, listener.address), 'open')
  assert.equal(await outcomeOf(transport, `localhost:${port}`), 'open')
  assert.match(await outcomeOf(transport, `other.test:${port}`), /certificate is refused/)
})
