import assert from 'node:assert/strict'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import type { ClientHttp2Session, ClientHttp2Stream } from 'node:http2'
import { type AddressInfo, createServer } from 'node:net'
import { type TestContext, test } from 'node:test'
import { messageOf } from '../../../../core/errors.ts'
import type { DialStep, Transport } from '../../../../core/ports.ts'
import type { LookUp } from '../../../../server/peers/grpc/name-table.ts'
import { createGrpcTransport } from '../../../../server/peers/grpc/transport.ts'
import { probeMethod } from '../../../../server/peers/requests.ts'
import { peerEndpoint } from '../../tls/certificates.ts'
import { admit, connect, echo, noDeadline, noDialEvents } from './connect.ts'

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

for (const channel of ['small', 'bulk'] as const) {
  test(`a ${channel} connection closes before it runs out of stream ids`, async (context) => {
    const transport = createGrpcTransport({ tls: null })
    const listener = await transport.listen('127.0.0.1:0', (one) => void admit(one, echo))
    context.after(() => listener.close())
    const sessions: ClientHttp2Session[] = []
    const note = (message: unknown) =>
      sessions.push((message as { stream: ClientHttp2Stream }).stream.session as ClientHttp2Session)
    subscribe('http2.client.stream.created', note)
    context.after(() => unsubscribe('http2.client.stream.created', note))
    const connection = await connect(transport, listener.address, channel)
    context.after(() => connection.close('done'))
    const echoAt = async (streamId: number) => {
      sessions[0]?.setNextStreamID(streamId)
      const stream = connection.open(probeMethod, noDeadline)
      await stream.send(Buffer.from('ping'))
      return String(await stream.receive())
    }
    assert.equal(await echoAt(2 ** 30 + 1), 'ping')
    await assert.rejects(echoAt(2 ** 31 - 41), { code: 'lost' })
    assert.match(await connection.closed, /used up its stream ids/)
  })
}
