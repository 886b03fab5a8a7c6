/** Clients wait in the kernel of a frozen node, and the node meets them when it goes on. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { sum } from '../../../core/lists.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { listAll, send } from '../../support/http-request.ts'
import { RawConnection } from '../../support/raw-connection.ts'

const clients = 100
const httpPut = (key: string) =>
  `PUT /kv/b/${key} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\nContent-Length: 1\r\n\r\nv`

async function startNode(t: TestContext) {
  const set = ['replication.n=1', 'http.drainMs=20000']
  const cluster = await ClusterProcess.start({ nodes: 1, servesRedis: true, set })
  t.after(() => cluster.stop())
  const node = cluster.node(1)
  const redisUrl = `redis://${node.settings.redis}`
  const connectAll = (url: string, request: (key: string) => string) =>
    Promise.all(
      Array.from({ length: clients }, async (_, i) =>
        (await RawConnection.open(url)).send(request(`key${i}`))
      )
    )
  const connectBoth = async () => ({
    http: await connectAll(node.url, httpPut),
    redis: await connectAll(redisUrl, (key) => `SET ${key} v\r\n`)
  })
  return { node, redisUrl, connectBoth }
}

test('the writes of clients that have left are not run, and count as abandoned', async (t) => {
  const { node, redisUrl, connectBoth } = await startNode(t)
  await node.freeze()
  const { http, redis } = await connectBoth()
  // This is too short for the node to treat it as a pause of its process.
  await sleep(600)
  for (const connection of [...http, ...redis]) connection.destroy()
  node.signal('SIGCONT')
  const countOf = async (operation: string, status: string) => {
    const { text } = await send(node.url, 'GET', '/metrics')
    const line = RegExp(
      `responses_total\\{operation="${operation}",status="${status}"\\} (\\d+)`,
      'g'
    )
    return sum([...text.matchAll(line)].map(([, count]) => Number(count)))
  }
  for (const operation of ['put', 'redisWrite']) {
    await node.until('through', async () => (await countOf(operation, '\\d+')) === clients)
    // Once the first departures have shown an overload, the node refuses some requests before it sees theirs.
    assert.equal(await countOf(operation, '(?:499|503)'), clients)
    assert.notEqual(await countOf(operation, '499'), 0)
  }
  assert.deepEqual((await listAll(node.url, 'b'))[0], [])
  const reader = (await RawConnection.open(redisUrl)).send('EXISTS key0 key50 key99\r\nQUIT\r\n')
  assert.equal(await reader.closed(), ':0\r\n+OK\r\n')
})

test('a write is not run after a pause if a large pipelined request hides whether its client has left', async (t) => {
  const { node } = await startNode(t)
  const client = await RawConnection.open(node.url)
  const head = (method: string, key: string, bytes: number) =>
    `${method} /kv/b/${key} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: ${bytes}\r\n\r\n`
  await client.send(head('PUT', 'kept', 0)).receivedTimes('HTTP/1.1 204', 1)
  await node.freeze()
  client.send(`${head('PUT', 'late', 0)}${head('PUT', 'large', 300_000)}${'v'.repeat(300_000)}`)
  await sleep(3000)
  node.signal('SIGCONT')
  const answers = await client.receivedTimes('HTTP/1.1 ', 3)
  client.destroy()
  assert.deepEqual(answers.match(/(?<=HTTP\/1.1 )\d+/g), ['204', '503', '204'])
  assert.deepEqual((await listAll(node.url, 'b'))[0], ['kept', 'large'])
})

test('a stop answers the connections that wait in the kernel', async (t) => {
  const { node, connectBoth } = await startNode(t)
  await node.freeze()
  const { http, redis } = await connectBoth()
  const ended = node.end('SIGTERM')
  node.signal('SIGCONT')
  for (const connection of http) assert.match(await connection.closed(), /^HTTP\/1.1 (204|503)/)
  for (const connection of redis) assert.match(await connection.closed(), /^(\+OK|-NOTAPPLIED)/)
  assert.equal(await ended, 0)
})

test('a thousand clients that connect at once are all served', async (t) => {
  const { node } = await startNode(t)
  const put = async (key: number) =>
    (await RawConnection.open(node.url)).send(httpPut(`key${key}`)).closed()
  const answers = await Promise.all(Array.from({ length: 1000 }, (_, i) => put(i)))
  assert.deepEqual(new Set(answers.map((text) => text.slice(0, 12))), new Set(['HTTP/1.1 204']))
})
