import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { type TestContext, test } from 'node:test'
import { messageOf } from '../../../../core/errors.ts'
import type { Transport } from '../../../../core/ports.ts'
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
  const server = createServer((socket) => socket.on('error', () => {}).resume())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  context.after(() => server.close())
  return (server.address() as AddressInfo).port
}

test('a dial reports the step that it waits for', async (context) => {
  const address = `n1.test:${await silentPort(context)}`
  const cases = [
    ['the name server', { tls: null, lookUp: () => new Promise<never>(() => {}) }],
    ['TLS', { tls: await peerEndpoint(), lookUp: loopback }],
    ['the handshake', { tls: null, lookUp: loopback }]
  ] as const
  for (const [last, options] of cases) {
    const reached = Promise.withResolvers<void>()
    const steps: string[] = []
    const onStep = (step: string) => {
      steps.push(step)
      if (step === last) reached.resolve()
    }
    const connection = createGrpcTransport(options).dial(address, 'small', {
      ...noDialEvents,
      onStep
    })
    await reached.promise
    connection.close('enough')
    assert.deepEqual(
      [await connection.closed, steps[0], steps.at(-1)],
      ['enough', 'the name server', last]
    )
  }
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
