import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { test } from 'node:test'
import { setImmediate as nextTick } from 'node:timers/promises'
import { Ticket } from '../../../../server/gateway/admission-ticket.ts'
import type { Gateway } from '../../../../server/gateway/gateway.ts'
import type { GatewayOperation } from '../../../../server/gateway/request-treatments.ts'
import { screenConnection } from '../../../../server/http/connections/early-refusal.ts'
import { openGroup } from '../../../../server/process/fair-share.ts'
import type { Party } from '../../../../server/process/party-usage.ts'
import { RawConnection } from '../../../support/raw-connection.ts'
import { nothing, serve } from '../in-process-server.ts'

const get = (path: string, header = '') =>
  `GET ${path} HTTP/1.1\r\nHost: 127.0.0.1\r\n${header}\r\n`

test('a full queue refuses reads unread, keeps their connection, and lets probes through', async (t) => {
  const read = t.mock.fn(async () => nothing)
  const { gateway, url } = await serve(t, 2 ** 24, read)
  t.mock.getter(gateway.queue.overload, 'isPresent', () => true)
  const refuses = t.mock.method(gateway, 'refuses', () => true)
  const kept = await RawConnection.open(url)
  t.after(() => kept.destroy())
  kept.send(get('/kv/b/k') + get('/kv/b') + get('/livez'))
  const statuses = (await kept.receivedTimes('ok\n', 1)).match(/(?<=HTTP\/1.1 )\d+/g)
  assert.deepEqual(statuses, ['503', '503', '200'])
  const single = (await RawConnection.open(url)).send(get('/kv/b/k', 'Connection: close\r\n'))
  for (const text of [kept.received, await single.closed()])
    assert.match(text, /^HTTP\/1.1 503.*retry-after: 1.*"code":"overloaded".*"stored":false/is)
  assert.equal(read.mock.callCount(), 0)

  refuses.mock.restore()
  await kept.send(get('/kv/b/k')).receivedTimes('HTTP/1.1 404', 1)
})

test('the first request of a connection counts for the party that has filled the limit', async (t) => {
  const { gateway, url } = await serve(t, 2 ** 24, async () => nothing)
  t.mock.getter(gateway.queue.overload, 'isPresent', () => true)
  t.mock.getter(gateway.queue.overload, 'requestsMax', () => 100)
  gateway.dataRequests.hold({ group: openGroup, address: '127.0.0.1' }).resize(100)
  const unread = t.mock.method(gateway.metrics, 'recordUnread')
  const single = (await RawConnection.open(url)).send(get('/kv/b/k', 'Connection: close\r\n'))
  assert.match(await single.closed(), /^HTTP\/1.1 503/)
  assert.equal(unread.mock.callCount(), 1, 'the refusal came before Fastify')
})

test('a swamped node refuses the first request for a key, and keeps the connection if it knows where that ends', async (t) => {
  const read = t.mock.fn(async () => nothing)
  const { gateway, url } = await serve(t, 2 ** 24, read)
  t.mock.getter(gateway.queue, 'isDelayed', () => true)
  t.mock.getter(gateway.queue, 'isSwamped', () => true)
  const open = (bytes: string) => RawConnection.open(url, false, bytes)
  const put = (headers: string) => get('/kv/b/k', headers).replace('GET', 'PUT')
  for (const request of [get('/kv/b/k'), `${put('Content-Length: 2\r\n')}ab`]) {
    const kept = await open(request)
    assert.match(await kept.receivedTimes('"overloaded"', 1), /^HTTP\/1.1 503/)
    await kept.send(get('/livez')).receivedTimes('ok\n', 1)
    kept.destroy()
  }
  for (const request of [
    get('/kv/b/k', 'Connection: close\r\n'),
    'GET /kv/b/k HTTP/1.0\r\n\r\n',
    get('/kv/b/k') + get('/kv/b/k'),
    get('/kv/b/k', 'Content-Length: 40\r\n'),
    put('Transfer-Encoding: chunked\r\n'),
    put('Content-Length: 0\r\nContent-Length: 40\r\n'),
    `${put('X-Content-Length: 2\r\n')}ab`
  ]) {
    const text = await (await open(request)).closed()
    assert.deepEqual(text.match(/HTTP\/1.1 \d+/g), ['HTTP/1.1 503'], request)
  }
  assert.match(await (await open(get('/livez', 'Connection: close\r\n'))).closed(), /ok\n$/)
  assert.equal(read.mock.callCount(), 0)
})

test('a delayed node ends a connection whose end has arrived together with its request', async (t) => {
  const { gateway } = await serve(t, 2 ** 24, async () => nothing)
  const server = createServer({ allowHalfOpen: true }).listen(0, '127.0.0.1')
  t.after(() => server.close())
  await once(server, 'listening')
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1').end(get('/kv/b/k'))
  const [socket] = await once(server, 'connection')
  t.after(() => [client, socket].map((one) => one.destroy()))
  const push = t.mock.method(socket, 'push')
  while (push.mock.calls.at(-1)?.arguments[0] !== null) await nextTick()
  assert.equal(await screenConnection(gateway, socket), false)
})

test('a node without a queue runs the request of a client that has closed only its sending side', async (t) => {
  const wasRead = Promise.withResolvers<void>()
  const { url } = await serve(t, 2 ** 24, async () => {
    wasRead.resolve()
    return nothing
  })
  const connection = await RawConnection.open(url, true)
  t.after(() => connection.destroy())
  connection.socket.end(get('/kv/b/k'))
  assert.match(await connection.closed(), /^HTTP\/1.1 404/)
  await wasRead.promise
})

test('an overloaded node refuses the client that fills its limit, and admits another', async (t) => {
  const { gateway } = await serve(t, 2 ** 24, async () => nothing)
  t.mock.getter(gateway.queue.overload, 'requestsMax', () => 100)
  const [flood, shop] = [
    { group: 'flood', address: 'a' },
    { group: 'shop', address: 'b' }
  ]
  const running = gateway.dataRequests.hold(flood)
  running.resize(99)
  assert.equal(gateway.refuses(flood), false)
  running.resize(100)
  assert.deepEqual([gateway.refuses(flood), gateway.refuses(shop)], [true, false])
  assert.equal(gateway.dataRequests.used, 100)
})

test('a party within its share is admitted, however far another is above the lowered limit', async (t) => {
  const { gateway } = await serve(t, 2 ** 24, async () => nothing)
  t.mock.getter(gateway.queue.overload, 'requestsMax', () => 100)
  /** Returns how many requests of `party` are admitted beside 600 slow ones of `slow`. */
  const admitted = (slow: Party, party: Party) => {
    const [theirs, own] = [gateway.dataRequests.hold(slow), gateway.dataRequests.hold(party)]
    theirs.resize(600)
    while (!gateway.refuses(party)) own.resize(own.amount + 1)
    const { amount } = own
    for (const hold of [theirs, own]) hold.release()
    return amount
  }
  assert.equal(admitted({ group: 'reports', address: 'a' }, { group: 'shop', address: 'a' }), 50)
  assert.equal(admitted({ group: openGroup, address: 'a' }, { group: openGroup, address: 'b' }), 50)
})

test('many addresses with one request each do not get around the lowered limit', async (t) => {
  const { gateway } = await serve(t, 2 ** 24, async () => nothing)
  t.mock.getter(gateway.queue.overload, 'requestsMax', () => 100)
  for (let i = 0; i < 1000; i++)
    gateway.dataRequests.hold({ group: openGroup, address: `address ${i}` }).tryGrow(1)
  assert.equal(gateway.dataRequests.used, 125)
})

/** Returns the ticket of a request without a token. */
function ticketOf(gateway: Gateway, operation: GatewayOperation, address = 'a'): Ticket {
  return new Ticket(
    gateway,
    { address, credential: null, isConnected: true, describe: () => ({}) },
    operation
  )
}

test('listings that only wait for their turn do not count against the lowered limit', async (t) => {
  const { gateway } = await serve(t, 2 ** 24, async () => nothing)
  const listings = Array.from({ length: 600 }, () => ticketOf(gateway, 'list'))
  const started = listings.map((ticket) => ticket.start(0))
  t.mock.getter(gateway.queue.overload, 'requestsMax', () => 100)
  assert.equal(ticketOf(gateway, 'get').checkQueue(), null)
  await Promise.all(started.slice(0, 8))
  assert.deepEqual([gateway.dataRequests.used, gateway.waitingRequests.used], [8, 592])
  for (const ticket of listings) ticket.finish(200)
  await Promise.allSettled(started)
  assert.deepEqual([gateway.dataRequests.used, gateway.waitingRequests.used], [0, 0])
})

test("a new request does not expire with the old batch of another client's backlog", async (t) => {
  const { gateway } = await serve(t, 2 ** 24, async () => nothing)
  let nowMs = performance.now()
  t.mock.method(gateway.environment.clock, 'monotonic', () => nowMs)
  t.mock.getter(gateway.queue.overload, 'waitMsMax', () => 300)
  const old = ticketOf(gateway, 'get', 'flood').start(0)
  nowMs += 400
  const young = ticketOf(gateway, 'get', 'shop').start(0)
  await Promise.all([assert.rejects(old, { code: 'overloaded' }), young])
})
