import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect as connectTcp } from 'node:net'
import { type TestContext, test } from 'node:test'
import { Client, credentials, status } from '@grpc/grpc-js'
import type { IncomingConnection } from '../../../../core/ports.ts'
import { passThrough, pathOf } from '../../../../server/peers/grpc/calls.ts'
import { createGrpcTransport } from '../../../../server/peers/grpc/transport.ts'
import { methods, sessionMethod } from '../../../../server/peers/requests.ts'
import { admit, connect, echo, noDeadline } from './connect.ts'

async function listen(
  t: TestContext,
  accept: (one: IncomingConnection) => void,
  connectionsMax = 64
) {
  const transport = createGrpcTransport({ connectionsMax, tls: null })
  const listener = await transport.listen('127.0.0.1:0', accept)
  t.after(() => listener.close())
  return { transport, listener, port: Number(listener.address.split(':').at(-1)) }
}

test('a gRPC client that skips the handshake can call no method', async (t) => {
  const firstMessages: (number | undefined)[] = []
  const { listener } = await listen(t, (connection) => {
    void connection.receive().then((message) => {
      firstMessages.push(message?.length)
      connection.close('not a handshake')
    })
  })
  const client = new Client(listener.address, credentials.createInsecure())
  t.after(() => client.close())
  for (const method of [...Object.values(methods), sessionMethod]) {
    const stream = client.makeBidiStreamRequest(pathOf(method), passThrough, passThrough)
    stream.end(Buffer.alloc(0))
    const [{ code }] = await once(stream.resume(), 'error')
    assert.equal(code, status.UNAVAILABLE, method.name)
  }
  assert.deepEqual(new Set(firstMessages), new Set([0]))
})

test('a message of the handshake may arrive byte by byte', async (t) => {
  const received = Promise.withResolvers<Uint8Array | null>()
  const { port } = await listen(t, (connection) => received.resolve(connection.receive()))
  const socket = connectTcp({ port, host: '127.0.0.1', noDelay: true })
  t.after(() => socket.destroy())
  for (const byte of [0, 0, 0, 2, 7, 8])
    await new Promise((sent) => socket.write(Buffer.of(byte), sent))
  assert.deepEqual(await received.promise, Buffer.of(7, 8))
})

test('connections without the secret neither keep a peer out nor displace one', async (t) => {
  const connectionsMax = 8
  let onAccepted = () => {}
  const accept = (connection: IncomingConnection) => {
    onAccepted()
    void admit(connection, echo)
  }
  const { transport, listener, port } = await listen(t, accept, connectionsMax)
  const linked = await connect(transport, listener.address)
  await linked.call(methods.askLoad, Buffer.of(1), noDeadline)
  for (let i = 0; i < 4 * connectionsMax; i++) {
    const socket = connectTcp(port, '127.0.0.1').on('error', () => {})
    t.after(() => socket.destroy())
    await new Promise<void>((resolve) => {
      onAccepted = resolve
      socket.resume().once('close', resolve)
    })
  }
  const late = await connect(transport, listener.address)
  for (const connection of [linked, late]) {
    assert.equal((await connection.call(methods.askLoad, Buffer.of(1), noDeadline)).length, 1)
    connection.close('done')
  }
})
