import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { test } from 'node:test'
import { Client, compressionAlgorithms, credentials, Metadata, status } from '@grpc/grpc-js'
import { linkMessageBytesMax } from '../../../../core/limits.ts'
import { exchangePath, passThrough } from '../../../../server/peers/grpc/options.ts'
import { createGrpcTransport } from '../../../../server/peers/grpc/transport.ts'
import { Journal, type Recorded, Recorder } from './recorder.ts'

const options = {
  messageBytesMax: linkMessageBytesMax,
  keepaliveMs: 60_000,
  connectTimeoutMs: 600_000
}

async function listen(connectionsMax: number, messageBytesMax = options.messageBytesMax) {
  const journal = new Journal()
  const transport = createGrpcTransport({ ...options, messageBytesMax, connectionsMax, tls: null })
  const dialer = createGrpcTransport({ ...options, tls: null })
  const accepted: Recorded[] = []
  const listener = await transport.listen('127.0.0.1:0', (connection) => {
    const recorder = new Recorder(journal)
    accepted.push({ connection, recorder })
    return recorder
  })
  async function dial() {
    const recorder = new Recorder(journal)
    const connection = dialer.dial(listener.address, 'small', recorder)
    await journal.until(() => recorder.isOpen || recorder.isClosed)
    return { connection, recorder, far: accepted.at(-1)?.connection }
  }
  return { journal, listener, dial, accepted }
}

test('a dialer refuses a large message', async (t) => {
  const { journal, listener, dial } = await listen(16, 2 ** 20)
  t.after(() => listener.close())
  const { recorder, far } = await dial()
  far?.send(Buffer.alloc(linkMessageBytesMax + 1))
  await journal.until(() => recorder.isClosed || recorder.messages.length > 0)
  assert.equal(recorder.messages.length, 0)
})

test('a listener refuses a stream with gRPC compression', async (t) => {
  const { listener, accepted } = await listen(16)
  t.after(() => listener.close())
  const client = new Client(listener.address, credentials.createInsecure(), {
    'grpc.default_compression_algorithm': compressionAlgorithms.gzip
  })
  t.after(() => client.close())
  const metadata = new Metadata()
  metadata.set('anneal-channel', 'small')
  const stream = client.makeBidiStreamRequest(exchangePath, passThrough, passThrough, metadata)
  stream.write(Buffer.alloc(1000))
  const [{ code }] = await once(stream.resume(), 'error')
  assert.equal(code, status.UNIMPLEMENTED)
  assert.deepEqual(accepted, [])
})

test('connections without the secret neither keep a peer out nor displace one', async (t) => {
  const connectionsMax = 8
  const { listener, dial } = await listen(connectionsMax)
  t.after(() => listener.close())
  const linked = await dial()
  linked.far?.trust?.()
  for (let i = 0; i < 4 * connectionsMax; i++) {
    const socket = connect(Number(listener.address.split(':').at(-1)), '127.0.0.1')
    socket.on('error', () => {})
    t.after(() => socket.destroy())
    // An accepted socket receives the settings of HTTP/2, and a refused one is closed.
    await Promise.race([once(socket, 'data'), once(socket, 'close')])
  }
  const late = await dial()
  assert.deepEqual([linked.recorder.isClosed, late.recorder.isClosed], [false, false])
  for (const { connection } of [linked, late]) connection.close('done')
})

test('a dialer closes its socket to a peer that answers the probe and then stalls', async (t) => {
  const sockets: Socket[] = []
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    const isProbe = sockets.push(socket.on('error', () => {}).resume()) === 1
    if (isProbe) socket.end('an answer')
    else server.emit('link', socket)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close())
  const { port } = server.address() as AddressInfo
  const dialer = createGrpcTransport({ ...options, tls: null })
  const connection = dialer.dial(`127.0.0.1:${port}`, 'small', new Recorder(new Journal()))
  const [link] = await once(server, 'link')
  connection.close('the test gives up')
  await once(link, 'end')
  link.destroy()
})
