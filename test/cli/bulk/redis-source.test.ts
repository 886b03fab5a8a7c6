import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer as createPlainServer, type Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import { createServer } from 'node:tls'
import { RedisSource } from '../../../cli/bulk/redis-source.ts'

test('a connection to rediss:// names the server, unless that is an IP address', async (t) => {
  const names: string[] = []
  const server = createServer({
    SNICallback(name, done) {
      names.push(name)
      done(new Error('no certificate'))
    }
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => void server.close())
  const { port } = server.address() as AddressInfo
  for (const host of ['127.0.0.1', 'localhost'])
    await assert.rejects(new RedisSource(new URL(`rediss://${host}:${port}`)).connect())
  assert.deepEqual(names, ['localhost'])
})

/** Starts a server that replies only where the test does, and a source for it whose timers the test moves. */
async function silentServer(t: TestContext, login = '') {
  const server = createPlainServer()
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const { port } = server.address() as AddressInfo
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const source = new RedisSource(new URL(`redis://${login}127.0.0.1:${port}`))
  const connecting = source.connect()
  const [socket] = (await once(server, 'connection')) as [Socket]
  t.after(() => {
    socket.destroy()
    server.close()
  })
  return { source, connecting, socket }
}

const silence = /cannot read from the Redis server .* no reply for 60 seconds/

test('a server may be idle or slow, but not silent for a minute', async (t) => {
  const { source, connecting, socket } = await silentServer(t)
  await connecting
  t.mock.timers.tick(600_000)
  const [first, second, third] = ['a', 'b', 'c'].map((key) => source.has(Buffer.from(key)))
  await once(socket, 'data')
  for (const reply of [first, second]) {
    t.mock.timers.tick(59_000)
    socket.write(':1\r\n')
    assert.equal(await reply, true)
  }
  t.mock.timers.tick(60_000)
  await assert.rejects(third, silence)
  await once(socket.resume(), 'close')
})

test('a server that does not answer the login fails the connection', async (t) => {
  const { connecting, socket } = await silentServer(t, ':secret@')
  await once(socket, 'data')
  t.mock.timers.tick(60_000)
  await assert.rejects(connecting, silence)
})
