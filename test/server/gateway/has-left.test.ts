/** A node tells by the time whether a client has given up, or has closed only its sending side. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import { Ticket } from '../../../server/gateway/admission-ticket.ts'
import { ConnectionSlot } from '../../../server/gateway/connection-slot.ts'
import { RedisConnection } from '../../../server/redis/connection/redis-connection.ts'
import { redisLimitsOf } from '../../../server/redis/limits.ts'
import { error } from '../../../server/redis/reply.ts'
import type { CommandServices } from '../../../server/redis/services.ts'
import { Session } from '../../../server/redis/session.ts'
import { nothing, serve } from '../http/in-process-server.ts'

async function start(t: TestContext) {
  const { gateway } = await serve(t, 2 ** 24, async () => nothing)
  const { clock } = gateway.environment
  let nowMs = clock.monotonic()
  t.mock.method(clock, 'monotonic', () => nowMs)
  t.mock.getter(gateway.queue, 'isDelayed', () => false)
  t.mock.method(gateway.admission, 'wasPaused', () => false)
  t.mock.method(gateway.admission, 'wasPausedSince', () => false)
  const wait = (ms: number) => {
    nowMs += ms
  }
  return { gateway, wait }
}

for (const operation of ['put', 'batch'] as const) {
  test(`a ${operation} whose connection has ended is abandoned only once it has waited`, async (t) => {
    const { gateway, wait } = await start(t)
    const caller = { credential: null, address: '::1', isConnected: true, describe: () => ({}) }
    const ticket = new Ticket(gateway, caller, operation)
    await ticket.start(0)
    caller.isConnected = false
    assert.equal(ticket.hasLeft(), false)
    wait(1000)
    assert.equal(ticket.hasLeft(), true)
  })
}

/** Connects a Redis client whose commands on keys wait until the test lets them fail. */
async function connectRedis(t: TestContext) {
  const { gateway, wait } = await start(t)
  const server = createServer({ allowHalfOpen: true }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1')
  const [socket] = (await once(server, 'connection')) as [Socket]
  const failure = Promise.withResolvers<never>()
  const waiting = { a: failure.promise, b: Promise.withResolvers<never>().promise }
  failure.promise.catch(() => {})
  t.after(() => {
    for (const one of [client, socket]) one.destroy()
    server.close()
  })
  const { environment, connections } = gateway
  const services = {
    environment,
    limits: redisLimitsOf(environment.config, 2 ** 24, 100),
    counters: { connections: 0, commands: 0 },
    reportFailure: () => error('ERR failed'),
    noteRefusal: () => {},
    databases: {
      observeKey: () => {},
      noteWrite: () => null,
      run: (_session: Session, _database: number, key: 'a' | 'b') => waiting[key]
    }
  } as unknown as CommandServices
  const session = new Session(gateway, socket, 1)
  const place = ConnectionSlot.take(socket, connections) ?? assert.fail()
  new RedisConnection({ session, place, gateway, services })
  return {
    wait,
    async send(commands: string) {
      client.write(commands)
      await once(socket, 'data')
    },
    async answerKeyA() {
      failure.reject(new Error('failed'))
      await once(client, 'data')
    },
    /** Closes the client's side, and returns whether the node takes the client for gone `afterMs` later. */
    async close(afterMs = 0) {
      client.end()
      await once(socket, 'end')
      wait(afterMs)
      return session.ticket('redisWrite').hasLeft()
    },
    hasLeft: () => session.ticket('redisWrite').hasLeft()
  }
}

test('a Redis client that closes its side right after a command still waits', async (t) => {
  const { wait, send, close } = await connectRedis(t)
  wait(5000)
  await send('SET b 1\r\n')
  assert.equal(await close(), false)
})

test('a Redis client that closes its side while its replies arrive still waits', async (t) => {
  const { wait, send, answerKeyA, close } = await connectRedis(t)
  await send('SET a 1\r\nSET b 1\r\n')
  wait(1000)
  await answerKeyA()
  assert.equal(await close(), false)
})

test('a Redis client that closes after a wait for a reply has given up, even if it has sent more', async (t) => {
  const { wait, send, close } = await connectRedis(t)
  await send('SET b 1\r\n')
  wait(1000)
  await send('GET a\r\n')
  assert.equal(await close(), true)
})

test('a Redis client that has closed at once is gone when its replies stall, and stays so', async (t) => {
  const { send, close, answerKeyA, hasLeft } = await connectRedis(t)
  await send('SET a 1\r\nSET b 1\r\n')
  assert.equal(await close(300), true)
  await answerKeyA()
  assert.equal(hasLeft(), true)
})
