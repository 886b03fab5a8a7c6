import assert from 'node:assert/strict'
import { test } from 'node:test'
import { openGroup } from '../../../../server/process/fair-share.ts'
import { RawConnection } from '../../../support/raw-connection.ts'
import { nothing, serve } from '../in-process-server.ts'

const get = (path: string, header = '') =>
  `GET ${path} HTTP/1.1\r\nHost: 127.0.0.1\r\n${header}\r\n`

test('a full queue refuses reads unread, keeps their connection, and lets probes through', async (t) => {
  const read = t.mock.fn(async () => nothing)
  const { gateway, url } = await serve(t, 2 ** 24, read)
  t.mock.getter(gateway.queue, 'isOverloaded', () => true)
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
  t.mock.getter(gateway.queue, 'isOverloaded', () => true)
  t.mock.getter(gateway.queue, 'requestsMax', () => 100)
  gateway.dataRequests.hold({ group: openGroup, address: '127.0.0.1' }).resize(100)
  const unread = t.mock.method(gateway.metrics, 'recordUnread')
  const single = (await RawConnection.open(url)).send(get('/kv/b/k', 'Connection: close\r\n'))
  assert.match(await single.closed(), /^HTTP\/1.1 503/)
  assert.equal(unread.mock.callCount(), 1, 'the refusal came before Fastify')
})

test('a swamped node refuses the first request for a key, and keeps the connection if it knows where that ends', async (t) => {
  const read = t.mock.fn(async () => nothing)
  const { gateway, url } = await serve(t, 2 ** 24, read)
  t.mock.getter(gateway.queue, 'isBehind', () => true)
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
  t.mock.getter(gateway.queue, 'requestsMax', () => 100)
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
