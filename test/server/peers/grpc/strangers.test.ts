import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { test } from 'node:test'
import { createGrpcTransport } from '../../../../server/peers/grpc/transport.ts'
import { Journal, type Recorded, Recorder } from './recorder.ts'

const options = { messageBytesMax: 2 ** 24, keepaliveMs: 60_000, connectTimeoutMs: 600_000 }
const large = Buffer.alloc(2 ** 20)

async function listen(connectionsMax: number) {
  const journal = new Journal()
  const transport = createGrpcTransport({ ...options, connectionsMax, tls: null })
  const accepted: Recorded[] = []
  const listener = await transport.listen('127.0.0.1:0', (connection) => {
    const recorder = new Recorder(journal)
    accepted.push({ connection, recorder })
    return recorder
  })
  async function dial() {
    const recorder = new Recorder(journal)
    const connection = transport.dial(listener.address, 'small', recorder)
    await journal.until(() => recorder.isOpen || recorder.isClosed)
    return { connection, recorder, far: accepted.at(-1)?.connection }
  }
  return { journal, listener, dial }
}

test('a dialer takes a large message only from an authenticated peer', async (t) => {
  const { journal, listener, dial } = await listen(16)
  t.after(() => listener.close())
  for (const isTrusted of [false, true]) {
    const { connection, recorder, far } = await dial()
    if (isTrusted) connection.trust?.()
    far?.send(large)
    await journal.until(() => recorder.isClosed || recorder.messages.length > 0)
    assert.equal(recorder.messages.length, isTrusted ? 1 : 0)
    connection.close('done')
  }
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
