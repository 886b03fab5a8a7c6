import assert from 'node:assert/strict'
import { after, before, type TestContext, test } from 'node:test'
import { streamsMax } from '../../../server/gateway/gateway.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { bearer, rootToken } from '../../processes/harness/root-token.ts'
import type { ServerProcess } from '../../processes/harness/server-process.ts'
import { describe, heldBytes, send } from '../../support/http-request.ts'
import { RawConnection } from '../../support/raw-connection.ts'
import { ask, createToken } from './auth/secured-cluster.ts'

const mebi = 1024 * 1024
const connectionsMax = 100
let cluster: ClusterProcess
let node: ServerProcess
let guest: string
let rounds = 0

before(async () => {
  const limits = [
    'maxInFlightBytes=4MiB',
    'maxInFlightRequests=8',
    `maxConnections=${connectionsMax}`
  ]
  const set = ['replication.n=1', ...limits.map((limit) => `limits.${limit}`)]
  cluster = await ClusterProcess.start({ nodes: 1, needsTokens: true, set })
  node = cluster.node(1)
  guest = await createToken(node, 'guest', { role: 'write', buckets: ['guest'] })
})
after(() => cluster?.stop())

const head = (line: string, more = '') =>
  `${line} HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer ${guest}\r\n${more}\r\n`

/** Opens connections that send this text and stay open until the test ends. */
async function attack(t: TestContext, count: number, text: string): Promise<RawConnection[]> {
  const connections: RawConnection[] = []
  t.after(async () => {
    for (const connection of connections) connection.destroy()
    const isIdle = () =>
      heldBytes(node.url).then(
        (bytes) => bytes === 0,
        () => false
      )
    await node.until('holds nothing', isIdle)
  })
  for (let i = 0; i < count; i++) connections.push((await RawConnection.open(node.url)).send(text))
  return connections
}

async function assertOthersAreServed(): Promise<void> {
  const [path, headers] = [`/kv/shop/${rounds++}`, bearer(rootToken)]
  const written = await send(node.url, 'PUT', path, { headers, body: Buffer.alloc(mebi) })
  assert.equal(written.status, 204, describe(written))
  assert.equal((await send(node.url, 'GET', path, { headers })).body.length, mebi)
  assert.equal((await ask(node, rootToken, 'GET /kv/shop?prefix=a/b')).status, 200)
}

const isFull = async () => (await heldBytes(node.url)) > 3 * mebi

test('an announced body holds neither memory nor a place among the requests', async (t) => {
  await attack(t, 20, head('POST /kv/batch', `Content-Length: ${2 * mebi}\r\n`))
  await assertOthersAreServed()
  await node.until('holds nothing', async () => (await heldBytes(node.url)) === 0, 10)
  assert.equal((await ask(node, guest, 'GET /kv/guest/none')).status, 404)
})

test('nearly complete bodies do not block another token', async (t) => {
  await attack(t, 10, head('PUT /kv/guest/k', `Content-Length: ${mebi}\r\n`) + 'x'.repeat(mebi - 1))
  await node.until('is full', isFull)
  await assertOthersAreServed()
})

test('unread responses do not block another token', async (t) => {
  await send(node.url, 'PUT', '/kv/guest/large', {
    headers: bearer(guest),
    body: Buffer.alloc(mebi)
  })
  for (const connection of await attack(t, 8, '')) {
    connection.socket.pause()
    connection.send(head('GET /kv/guest/large').repeat(20))
  }
  await node.until('is full', isFull)
  await assertOthersAreServed()
})

test('a flood of listings does not block another token', async (t) => {
  await attack(t, 30, head('GET /kv/guest').repeat(20))
  await assertOthersAreServed()
})

test('the event streams of one token make room for those of another', async (t) => {
  const streams = await attack(t, streamsMax, head('GET /admin/events'))
  await Promise.all(streams.map((stream) => stream.receivedTimes('text/event-stream', 1)))
  assert.equal((await ask(node, guest, 'GET /admin/events')).status, 503)
  const own = await fetch(`${node.url}/admin/events`, { headers: bearer(rootToken) })
  await own.body?.cancel()
  assert.equal(own.status, 200)
})

test('idle, slow and used connections make room for a new client', async (t) => {
  for (const text of ['', 'GET /livez HTTP/1.1\r\nX-Slow: ', head('GET /kv/guest/none')]) {
    await attack(t, 2 * connectionsMax, text)
    const own = await RawConnection.open(node.url)
    own.send(head('GET /admin/whoami').replace(guest, rootToken))
    await own.receivedTimes('HTTP/1.1 200', 1)
    own.destroy()
  }
})

test('each request on a shared connection is judged by its own token', async (t) => {
  const request = head('GET /admin/tokens')
  const tokens = [rootToken, guest, `${guest.slice(0, -1)}.`, '', rootToken]
  const [shared] = await attack(t, 1, tokens.map((token) => request.replace(guest, token)).join(''))
  const received = await shared?.receivedTimes('HTTP/1.1 ', tokens.length)
  assert.deepEqual(received?.match(/(?<=HTTP\/1\.1 )\d+/g), ['200', '403', '401', '401', '200'])
})

test('a long path does not make a long audit line', async () => {
  await ask(node, null, `GET /kv/${'x'.repeat(1000)}/key`)
  const isCut = (line: Record<string, unknown>) => /^\/kv\/x{252}\.\.\.$/.test(String(line['path']))
  await node.until('logged the refusal', () => node.log.some(isCut))
})
