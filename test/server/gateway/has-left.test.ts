/** A node tells by the time whether a client has given up, or has closed only its sending side. */
import assert from 'node:assert/strict'
import { Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import { Ticket } from '../../../server/gateway/admission-ticket.ts'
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

test('a Redis client has given up if it waited before it closed its side', async (t) => {
  const { gateway, wait } = await start(t)
  for (const silentMs of [0, 1000]) {
    const socket = new Socket()
    const session = new Session(gateway, socket, 1)
    wait(5000)
    session.noteInput()
    const ticket = session.ticket('redisWrite')
    await ticket.start(0)
    wait(silentMs)
    Object.defineProperty(socket, 'readableEnded', { value: true })
    socket.emit('end')
    wait(2000)
    const next = session.ticket('redisWrite')
    assert.deepEqual([ticket.hasLeft(), next.hasLeft()], [silentMs > 0, silentMs > 0])
  }
})
