import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect as connectHttp2 } from 'node:http2'
import { connect as connectTcp } from 'node:net'
import { type TestContext, test } from 'node:test'
import { promisify } from 'node:util'
import { Client, credentials, Server, ServerCredentials } from '@grpc/grpc-js'
import type { IncomingConnection } from '../../../../core/ports.ts'
import { parseAddress } from '../../../../server/config/address.ts'
import { handshakeMethod, passThrough, pathOf } from '../../../../server/peers/grpc/calls.ts'
import { createGrpcTransport } from '../../../../server/peers/grpc/transport.ts'
import { methods, probeMethod, sessionMethod } from '../../../../server/peers/requests.ts'
import { TlsEndpoint } from '../../../../server/tls/endpoint.ts'
import { peerEndpoint } from '../../tls/certificates.ts'
import { admit, connect, echo, noDeadline, noDialEvents } from './connect.ts'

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

/** A gRPC client with a connection of its own. */
function strangerAt(t: TestContext, address: string): Client {
  const options = { 'grpc.use_local_subchannel_pool': 1 }
  const client = new Client(address, credentials.createInsecure(), options)
  t.after(() => client.close())
  return client
}

test('a gRPC client that skips the handshake can call no method, and loses its connection', async (t) => {
  const closed: Promise<string>[] = []
  const { listener } = await listen(t, (connection) => {
    closed.push(connection.closed)
    void admit(connection, echo)
  })
  for (const method of [...Object.values(methods), sessionMethod, probeMethod]) {
    const client = strangerAt(t, listener.address)
    const stream = client.makeBidiStreamRequest(pathOf(method), passThrough, passThrough)
    stream.end(Buffer.alloc(0))
    await once(stream.on('data', assert.fail), 'error')
    assert.equal(await closed.at(-1), 'a stranger has called a method', method.name)
  }
})

test('a stranger has one step of the handshake at a time', async (t) => {
  const accepted = Promise.withResolvers<IncomingConnection>()
  const received = Promise.withResolvers<Uint8Array | null>()
  const { listener } = await listen(t, (connection) => {
    accepted.resolve(connection)
    received.resolve(connection.receive())
  })
  const session = connectHttp2(`http://${listener.address}`).on('error', () => {})
  t.after(() => session.destroy())
  const headers = { ':method': 'POST', 'content-type': 'application/grpc' }
  const call = (path: string) =>
    session.request({ ...headers, ':path': path }).on('error', () => {})
  call(pathOf(handshakeMethod))
  await received.promise
  call(pathOf(handshakeMethod))
  assert.match(await (await accepted.promise).closed, /out of turn/)
})

const preface = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n')

function frame(type: number, flags: number, stream: number, payload = Buffer.alloc(0)): Buffer {
  const header = Buffer.of(0, 0, 0, type, flags, 0, 0, 0, stream)
  header.writeUIntBE(payload.length, 0, 3)
  return Buffer.concat([header, payload])
}

test('a stranger that sends more than a handshake needs loses its connection', async (t) => {
  const { port } = await listen(t, () => {})
  const socket = connectTcp(port, '127.0.0.1').on('error', () => {})
  const ignored = frame(0xfa, 0, 0, Buffer.alloc(16_000))
  socket.resume().write(Buffer.concat([preface, frame(4, 0, 0), ...Array(5).fill(ignored)]))
  await new Promise((closed) => socket.once('close', closed))
})

test('a stranger may have two calls at once, and a peer thousands', async (t) => {
  const waiting: (() => void)[] = []
  const answer = async (_method: unknown, request: Uint8Array) => {
    await new Promise<void>((resolve) => {
      if (waiting.push(resolve) === 1000) for (const each of waiting) each()
    })
    return request
  }
  const { transport, listener } = await listen(t, (one) => void admit(one, { ...echo, answer }))
  const session = connectHttp2(`http://${listener.address}`).on('error', () => {})
  t.after(() => session.destroy())
  assert.equal((await once(session, 'remoteSettings'))[0].maxConcurrentStreams, 2)
  const peer = await connect(transport, listener.address)
  t.after(() => peer.close('done'))
  await Promise.all(
    Array.from({ length: 1000 }, () => peer.call(methods.askLoad, Buffer.of(1), noDeadline))
  )
})

test('a call that is reset in the first packet does not crash a listener that allows plain text', async (t) => {
  const tls = new TlsEndpoint({ ...(await peerEndpoint()).options, allowPlain: true })
  const listener = await createGrpcTransport({ tls }).listen(
    '127.0.0.1:0',
    (one) => void admit(one, echo)
  )
  t.after(() => listener.close())
  const socket = connectTcp(parseAddress(listener.address)).on('error', () => {})
  // POST http://a/, as HPACK encodes it.
  const headers = frame(1, 4, 1, Buffer.of(0x83, 0x86, 0x84, 1, 1, 0x61))
  const reset = frame(3, 0, 1, Buffer.of(0, 0, 0, 8))
  socket.resume().end(Buffer.concat([preface, frame(4, 0, 0), headers, reset]))
  await new Promise((closed) => socket.once('close', closed))
  const peer = await connect(createGrpcTransport({ tls: null }), listener.address)
  peer.close('done')
})

test('a gRPC server of another protocol is named as such', async (t) => {
  const server = new Server()
  t.after(() => server.forceShutdown())
  const port = await promisify(server.bindAsync.bind(server))(
    '127.0.0.1:0',
    ServerCredentials.createInsecure()
  )
  const refusal = Promise.withResolvers<string>()
  const events = {
    ...noDialEvents,
    onRefused: (_code: string, detail: string) => refusal.resolve(detail)
  }
  const connection = createGrpcTransport({ tls: null }).dial(`127.0.0.1:${port}`, 'small', events)
  await connection.send(Buffer.of(1))
  assert.equal(await connection.receive(), null)
  assert.match(await refusal.promise, /its release is too old/)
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
