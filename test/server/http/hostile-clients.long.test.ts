import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { after, before, test } from 'node:test'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import type { ServerProcess } from '../../processes/harness/server-process.ts'
import { jsonOf, sendJson } from '../../support/http-request.ts'
import { call, contextOf, describe, get, problemOf, put } from '../../support/kv-client.ts'
import { residentMib } from '../../support/process-memory.ts'
import { RawConnection } from '../../support/raw-connection.ts'

const mebi = 1024 * 1024
const residentMibMax = 500

let cluster: ClusterProcess
let node: ServerProcess

before(async () => {
  const set = [
    'replication.n=1',
    'http.requestTimeoutMs=1000',
    'http.defaultTimeoutMs=900',
    'limits.maxInFlightBytes=8MiB'
  ]
  cluster = await ClusterProcess.start({ nodes: 1, set })
  node = cluster.node(1)
})

after(() => cluster?.stop())

async function assertHealthy(): Promise<void> {
  const key = `/kv/healthy/${randomBytes(4).toString('hex')}`
  const written = await put(node.url, key, 'well')
  assert.equal(written.status, 204, describe(written))
  assert.equal((await get(node.url, key)).body.toString(), 'well')
  assert.equal(await node.readiness(), 200)
  const { now } = await residentMib(node.pid)
  assert.ok(now < residentMibMax, `${Math.round(now)} MiB are in use`)
}

function open(): Promise<RawConnection> {
  return RawConnection.open(node.url)
}

/** Asserts a problem document with this status and code. */
function assertProblem(answer: string, status: number, code: string): void {
  assert.match(answer, new RegExp(`^HTTP/1\\.1 ${status} `), answer.slice(0, 300))
  assert.match(answer, /content-type: application\/problem\+json/i, answer.slice(0, 300))
  assert.ok(answer.includes(`"code":"${code}"`), answer.slice(0, 300))
}

test('input that is not HTTP gets a problem document', async () => {
  for (const bytes of [randomBytes(4096), 'GET\r\n\r\n', 'HELLO / SPAM/9\r\n\r\n']) {
    const connection = await open()
    assertProblem(await connection.send(bytes).closed(), 400, 'bad_request')
  }
  await assertHealthy()
})

test('oversized headers get 431', async () => {
  const connection = await open()
  connection.send('GET /livez HTTP/1.1\r\nHost: a\r\n')
  connection.send(`X-Long: ${'x'.repeat(300_000)}\r\n\r\n`)
  assertProblem(await connection.closed(), 431, 'headers_too_large')
  await assertHealthy()
})

test('an incomplete request times out and is disconnected', async () => {
  const halves = {
    'in its headers': 'PUT /kv/a/half HTTP/1.1\r\nHost: a\r\nX-Slow: ',
    'in its body': 'PUT /kv/a/half HTTP/1.1\r\nHost: a\r\nContent-Length: 1000\r\n\r\nhalf of it',
    'in a chunk': 'PUT /kv/a/half HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n40\r\nha'
  }
  const hangUp = async ([where, half]: [string, string]) => {
    const startedMs = performance.now()
    const answer = await (await open()).send(half).closed()
    assertProblem(answer, 408, 'request_timeout')
    const ms = performance.now() - startedMs
    assert.ok(ms < 5000, `half ${where} was put up with for ${ms} ms, the limit is 1000`)
  }
  await Promise.all(Object.entries(halves).map(hangUp))
  assert.equal((await get(node.url, '/kv/a/half')).status, 404)
  await assertHealthy()
})

test('aborted uploads leak nothing', async () => {
  const head = `PUT /kv/a/broken HTTP/1.1\r\nHost: a\r\nContent-Length: ${mebi}\r\n\r\n`
  const body = Buffer.alloc(mebi / 2)
  for (let round = 0; round < 8; round++) {
    const connections = await Promise.all(Array.from({ length: 4 }, open))
    for (const connection of connections) connection.send(head).send(body)
    for (const connection of connections) connection.destroy()
    await Promise.all(connections.map((connection) => connection.closed()))
  }
  await node.until('forgot the broken bodies', isIdle)
  await assertHealthy()
})

test('clients that keep sending after a timeout leak nothing', async () => {
  const head = `PUT /kv/a/late HTTP/1.1\r\nHost: a\r\nContent-Length: ${mebi}\r\n\r\n`
  const slow = await Promise.all(
    Array.from({ length: 4 }, () => RawConnection.open(node.url, true))
  )
  const drips = setInterval(() => {
    for (const connection of slow) connection.send('x')
  }, 100)
  try {
    for (const connection of slow) connection.send(head)
    await Promise.all(slow.map((connection) => connection.receivedTimes('request_timeout', 1)))
    await node.until('forgot the late bodies', isIdle)
  } finally {
    clearInterval(drips)
    for (const connection of slow) connection.destroy()
  }
  await assertHealthy()
})

test('the event stream refuses a request with a body, and holds nothing for it', async () => {
  const request = `GET /admin/events HTTP/1.1\r\nHost: a\r\nContent-Length: ${mebi}\r\n\r\n`
  for (let i = 0; i < 4; i++) {
    const connection = await open()
    await connection.send(request).receivedTimes('takes no body', 1)
    connection.destroy()
  }
  assert.deepEqual(await inFlight(), { requests: 0, bytes: 0 })
})

test('clients that stop reading an answer hold no more than the limit and one answer', async () => {
  const value = randomBytes(mebi)
  assert.equal((await put(node.url, '/kv/a/large', value)).status, 204)
  const deaf = await Promise.all(Array.from({ length: 10 }, open))
  const request = 'GET /kv/a/large HTTP/1.1\r\nHost: a\r\n\r\n'
  for (const connection of deaf) {
    // A connection that was answered once is no longer waiting to be accepted.
    await connection.send('GET /livez HTTP/1.1\r\nHost: a\r\n\r\n').receivedTimes('HTTP', 1)
  }
  for (const connection of deaf) {
    connection.socket.pause()
    // The first responses still fit the kernel's buffers.
    connection.send(request.repeat(20))
  }
  try {
    await node.until('holds answers', async () => (await inFlight()).bytes >= mebi)
    assert.ok((await inFlight()).bytes <= 9 * mebi)
    await assertHealthy()
  } finally {
    for (const connection of deaf) connection.destroy()
  }
  await node.until('forgot the deaf', isIdle)
  const afterwards = await get(node.url, '/kv/a/large')
  assert.ok(afterwards.body.equals(value), describe(afterwards))
})

test('stalled readers are disconnected when memory is short', async () => {
  assert.equal((await put(node.url, '/kv/a/deaf', randomBytes(mebi))).status, 204)
  const deaf = await Promise.all(Array.from({ length: 20 }, open))
  for (const connection of deaf) {
    connection.socket.pause()
    connection.send('GET /kv/a/deaf HTTP/1.1\r\nHost: a\r\n\r\n'.repeat(20))
  }
  // A new key each time: a few blind writes to one key would reach its limit for siblings.
  let writes = 0
  const write = async () => (await put(node.url, `/kv/a/o${writes++}`, randomBytes(mebi))).status
  try {
    await node.until('is full', async () => (await inFlight()).bytes > 7 * mebi)
    await node.until('takes writes again', async () => (await write()) === 204, 25)
  } finally {
    for (const connection of deaf) connection.destroy()
  }
  await node.until('forgot the deaf', isIdle)
})

test('a batch over the memory limit gets the results that fit', async () => {
  const key = { bucket: 'batched', key: 'large' }
  const written = await put(node.url, '/kv/batched/large', randomBytes(mebi))
  assert.equal(written.status, 204, describe(written))
  const ops = [
    ...Array.from({ length: 40 }, () => ({ op: 'get', ...key })),
    { op: 'put', bucket: 'batched', key: 'small', value: 'bWlsaw==' }
  ]
  for (const round of ['once', 'again']) {
    const answer = await sendJson(node.url, 'POST', '/kv/batch', { ops })
    assert.equal(answer.status, 200)
    const { results } = jsonOf<{ results: { status: number; code?: string }[] }>(answer)
    const count = (wanted: string | number) =>
      results.filter(({ status, code }) => (code ?? status) === wanted).length
    const found = count(200)
    assert.ok(found >= 1 && found * mebi < 8 * mebi, `${found} values of 1 MiB, ${round}`)
    assert.equal(count('overloaded'), 40 - found, round)
    assert.equal(results.at(-1)?.status, 204, round)
  }
  await assertHealthy()
})

test('clients that disconnect before the response leak nothing', async () => {
  assert.equal((await put(node.url, '/kv/a/left', Buffer.alloc(mebi))).status, 204)
  const read = 'GET /kv/a/left HTTP/1.1\r\nHost: a\r\n\r\n'
  // The large response to this write is built only after the sync.
  const write = 'PUT /kv/a/left?return=body HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\n1'
  for (let round = 0; round < 20; round++) {
    const hasty = await open()
    hasty.send(round % 2 === 0 ? read.repeat(6) : write)
    if (round > 10) await hasty.receivedTimes('HTTP', 1)
    hasty.destroy()
  }
  await node.until('forgot the disconnected clients', isIdle)
  await assertHealthy()
})

test('pipelined requests are answered in their order', async () => {
  const connection = await open()
  const order = Array.from({ length: 100 }, (_, i) => i)
  const puts = order.map((i) => {
    const value = `value ${i}.`
    return `PUT /kv/pipe/${i} HTTP/1.1\r\nHost: a\r\nContent-Length: ${value.length}\r\n\r\n${value}`
  })
  await connection.send(puts.join('')).receivedTimes('HTTP/1.1 204', 100)
  const gets = order.map(
    (i) => `GET /kv/pipe/${i} HTTP/1.1\r\nHost: a\r\nRequest-Id: id-${i}\r\n\r\n`
  )
  const answers = await connection.send(gets.join('')).receivedTimes('value ', 100)
  const numbers = (pattern: RegExp) => [...answers.matchAll(pattern)].map(([, i]) => Number(i))
  assert.deepEqual(numbers(/request-id: id-(\d+)/gi), order)
  assert.deepEqual(numbers(/value (\d+)\./g), order)
  connection.destroy()
})

test('the buffered headers of pipelined requests are bounded', async () => {
  const one = `GET /kv/a/b HTTP/1.1\r\nHost: a\r\nX-Long: ${'x'.repeat(40_000)}\r\n\r\n`
  const connections = await Promise.all(Array.from({ length: 10 }, open))
  // This response never ends, so all later requests wait.
  for (const connection of connections)
    connection.send('GET /admin/events HTTP/1.1\r\nHost: a\r\n\r\n')
  for (const connection of connections) connection.send(one.repeat(200))
  await Promise.all(connections.map((connection) => connection.closed()))
  await assertHealthy()
})

test('the buffered bodies of pipelined requests are bounded', async () => {
  const one = `PUT /kv/a/b HTTP/1.1\r\nHost: a\r\nContent-Length: 60000\r\n\r\n${'x'.repeat(60_000)}`
  const connection = await open()
  connection.send('GET /admin/events HTTP/1.1\r\nHost: a\r\n\r\n')
  await connection.send(one.repeat(100)).closed()
  await assertHealthy()
})

test('a value that is nearly all padding is refused at once', async () => {
  const value = `${'='.repeat(500_000)}A`
  const ops = [{ op: 'put', bucket: 'a', key: 'padded', value }]
  const { results } = jsonOf<{ results: { code?: string }[] }>(
    await sendJson(node.url, 'POST', '/kv/batch', { ops })
  )
  assert.equal(results[0]?.code, 'bad_body')
  await assertHealthy()
})

test('a body with too many JSON items is refused before it is parsed', async () => {
  const answer = await sendJson(node.url, 'POST', '/kv/batch', { ops: Array(150_000).fill([]) })
  assert.match(answer.text, /more than 200000 JSON items/)
})

test('malformed JSON gets bad_body', async () => {
  for (const value of ['{"ops":', '[]', '"', '{"ops":{}}', randomBytes(200)]) {
    const connection = await open()
    connection.send('POST /kv/batch HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\n')
    connection.send(`Connection: close\r\nContent-Length: ${value.length}\r\n\r\n`)
    const answer = await connection.send(value).closed()
    assertProblem(answer, 400, 'bad_body')
  }
  await assertHealthy()
})

test('ten thousand idle connections are tolerated', async () => {
  const connections: RawConnection[] = []
  try {
    for (let i = 0; i < 20; i++) {
      connections.push(...(await Promise.all(Array.from({ length: 500 }, open))))
      await assertHealthy()
    }
  } finally {
    for (const connection of connections) connection.destroy()
  }
  await assertHealthy()
})

test('siblings over the size limit are refused, and the key can still be read and resolved', async () => {
  const path = '/kv/a/crowded?timeout=30000'
  const value = randomBytes(mebi)
  await node.end('SIGTERM')
  await node.start(['limits.maxValueBytes=4MiB'])
  for (let i = 0; i < 12; i++) assert.equal((await put(node.url, path, value)).status, 204)
  const refused = await put(node.url, path, value)
  assert.equal(refused.status, 409, describe(refused))
  assert.equal(problemOf(refused)['code'], 'too_many_siblings')
  await node.end('SIGTERM')
  await node.start()
  const read = await get(node.url, path)
  assert.equal(read.status, 300, describe(read))
  const settled = await put(node.url, path, value, contextOf(read))
  assert.equal(settled.status, 204, describe(settled))
  assert.ok((await get(node.url, path)).body.equals(value))
})

/** Whether no request is in flight and no bytes are held. */
async function isIdle(): Promise<boolean> {
  const { requests, bytes } = await inFlight()
  return requests === 0 && bytes === 0
}

async function inFlight(): Promise<{ requests: number; bytes: number }> {
  const metrics = (await call(node.url, '/metrics')).body.toString()
  const gauge = (name: string) =>
    Number(new RegExp(`^anneal_http_${name}_in_flight (\\d+)`, 'm').exec(metrics)?.[1])
  return { requests: gauge('requests'), bytes: gauge('bytes') }
}
