import assert from 'node:assert/strict'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { after, type TestContext, test } from 'node:test'
import { connect } from 'node:tls'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { heldBytes } from '../../support/http-request.ts'
import { residentMib } from '../../support/process-memory.ts'
import { RawConnection } from '../../support/raw-connection.ts'
import { newAuthority, nodeTexts, pathsIn, writeTexts } from '../tls/certificates.ts'
import { redisClient, redisPortOf } from './redis-client.ts'

const mebi = 1024 * 1024
const set = [
  'replication.n=1',
  'storage.memory=256MiB',
  'limits.maxInFlightBytes=8MiB',
  'limits.maxInFlightRequests=64'
]
const cluster = await ClusterProcess.start({ nodes: 1, servesRedis: true, set })
after(() => cluster.stop())
const node = cluster.node(1)
const times = <T>(length: number, make: (i: number) => T) =>
  Array.from({ length }, (_, i) => make(i))
const large = 'x'.repeat(mebi)

async function raw(t: TestContext): Promise<RawConnection> {
  const connection = await RawConnection.open(`redis://${node.settings.redis}`)
  t.after(() => connection.destroy())
  return connection
}

/** How a browser starts each protocol. A page chooses the paths, and the text that follows. */
const browserGreetings = {
  'a POST': 'POST / HTTP/1.1\r\nHost: a\r\n\r\n',
  'an HTTP request whose first line is a command': 'SET /forged HTTP/1.1\r\nHost: a\r\n\r\n',
  'a WebSocket handshake': 'GET / HTTP/1.1\r\nUpgrade: websocket\r\n\r\n',
  'a TLS greeting': `\x16\x03\x01\x00\x4f\x01\x00\x00\x4b\x03\x03${'r'.repeat(32)} `,
  'a TLS greeting with a line feed in its length': '\x16\x03\x01\x02\n',
  'a TURN request': '\x00\x03\x00\x24!\x12\xa4Btransaction.\x00\x06\x00\x20',
  'a STUN request after its length': '\n\n\x00\x01\x09\xf6!\x12\xa4Btransaction.'
}

for (const [name, greeting] of Object.entries(browserGreetings)) {
  test(`${name} closes the connection before any command runs`, async (t) => {
    const connection = await raw(t)
    connection.send(Buffer.from(`${greeting}\r\nSET /forged 1\r\nQUIT\r\n`, 'latin1'))
    assert.match(await connection.closed(), /^-ERR Protocol error: .* HTTP or TLS\r\n$/)
    assert.deepEqual(await (await redisClient(t, node))('GET /forged'), ['$-1'])
  })
}

test('a client that has closed its side still gets its replies', async (t) => {
  const connection = await raw(t)
  connection.socket.end('SET half 1\nKEYS half\nGET')
  assert.equal(await connection.closed(), '+OK\r\n*1\r\n$4\r\nhalf\r\n')
})

test('an announced length costs nothing, and a value over the limit is skipped', async (t) => {
  assert.match(await (await raw(t)).send('*1\r\n$1073741824\r\n').closed(), /invalid bulk length/)
  await (await raw(t)).send('PING\r\n*2000000000\r\n$1000000\r\n').receivedTimes('PONG', 1)
  const connection = (await raw(t)).send(`*3\r\n$3\r\nSET\r\n$1\r\na\r\n$${64 * mebi}\r\n`)
  if (!connection.socket.write(Buffer.alloc(64 * mebi))) await once(connection.socket, 'drain')
  assert.ok((await heldBytes(node.url)) < mebi)
  assert.match(
    await connection.send('\r\nPING\r\n').receivedTimes('PONG', 1),
    /^-ERR .*limits.maxValueBytes/
  )
})

test('pipelines beyond the limits of requests and memory wait, and one reply beyond them is refused', async (t) => {
  const work = async (client: number) => {
    const send = await redisClient(t, node)
    const replies = await send(
      ...times(300, (i) => `SET ${client}:${i} v`),
      ...times(4, (i) => `SET large${i} ${large}`),
      ...times(8, (i) => `GET large${i % 4}`)
    )
    assert.deepEqual(
      replies.filter((reply) => reply !== '+OK' && reply !== large),
      []
    )
  }
  await Promise.all(times(4, work))
  const [reply = ''] = await (await redisClient(t, node))(`MGET${' large0'.repeat(2000)}`)
  assert.match(reply, /^-ERR .*limits.maxInFlightBytes/)
})

const attacks = {
  'never read large values': times(2000, (i) => `GET large${i % 4}\r\n`).join(''),
  'never read the replies of the node itself': `ECHO ${'x'.repeat(60_000)}\r\n`.repeat(500),
  'never finish a command': `*100\r\n${`$${mebi}\r\n${large}\r\n`.repeat(7)}`,
  'never finish a transaction': `MULTI\r\n${`SET a ${'x'.repeat(60_000)}\r\n`.repeat(120)}`
}

for (const [name, input] of Object.entries(attacks)) {
  test(`twenty clients that ${name} hold their share, and others are served`, async (t) => {
    const send = await redisClient(t, node)
    const bytes = Buffer.from(input)
    const attackers = await Promise.all(times(20, () => raw(t)))
    for (const attacker of attackers) attacker.send(bytes).socket.pause()
    await node.until('is short of memory', async () => (await heldBytes(node.url)) > 6 * mebi)
    let peakBytes = 0
    await node.until('has dropped some of them', async () => {
      peakBytes = Math.max(peakBytes, await heldBytes(node.url))
      const [written, read, info = ''] = await send('SET small 1', 'GET small', 'INFO clients')
      assert.deepEqual([written, read], ['+OK', '1'])
      return Number(/connected_clients:(\d+)/.exec(info)?.[1]) < 20
    })
    // The limit, the reserve, and one connection's overdraft.
    assert.ok(peakBytes < 28 * mebi, `${peakBytes} bytes`)
    for (const attacker of attackers) attacker.destroy()
    await node.until('has released all', async () => (await heldBytes(node.url)) === 0)
    if (process.platform === 'linux') assert.ok((await residentMib(node.pid)).peak < 512)
  })
}

test('long scripts that wait for each other run exactly once, also if they only read', async (t) => {
  const script = (command: string, key: string) => [
    'EVAL',
    `local n = redis.call('${command}', KEYS[1]) for i = 1, 3e5 do end return tonumber(n)`,
    '1',
    key
  ]
  const work = async (key: string) => {
    const send = await redisClient(t, node)
    assert.deepEqual(
      await send(script('incr', key), `INCR ${key}`, 'MULTI', script('incr', key), 'EXEC'),
      [':1', ':2', '+OK', '+QUEUED', '*1 :3']
    )
    assert.deepEqual(await send(script('get', key)), [':3'])
  }
  await Promise.all(times(8, (i) => work(`turns${i}`)))
})

test('a long script with a large reply finishes', async (t) => {
  const send = await redisClient(t, node)
  const source = "for i = 1, 4e6 do end return string.rep(redis.call('incr', KEYS[1]), 1e5)"
  assert.deepEqual(await send(['EVAL', source, '1', 'both'], 'GET both'), ['1'.repeat(1e5), '1'])
})

test('a pipeline of scripts that are slow to compile lets other clients in between', async (t) => {
  const [attacker, send] = [await redisClient(t, node), await redisClient(t, node)]
  for (const client of [send, attacker]) await client('PING')
  // The sources differ, because a session does not compile its last source again.
  const loads = times(4, (i) => ['SCRIPT', 'LOAD', `local a return ${'a and '.repeat(5000)}${i} )`])
  // Each of these commands needs a tick of its own, as each load does.
  const flushes = times(20, () => 'SCRIPT FLUSH')
  // The frozen node finds the commands of both clients in one tick, however fast this test runs.
  process.kill(node.pid, 'SIGSTOP')
  const replies = Promise.all([
    attacker(...loads, 'CLIENT SETNAME compiled'),
    send(...flushes, 'CLIENT LIST')
  ])
  process.kill(node.pid, 'SIGCONT')
  const [, meanwhile] = await replies
  assert.doesNotMatch(String(meanwhile), /name=compiled/)
  assert.match(String(await send('CLIENT LIST')), /name=compiled/)
})

test('twenty clients that pipeline endless scripts wait, and others are served', async (t) => {
  const send = await redisClient(t, node)
  const attackers = await Promise.all(times(20, () => raw(t)))
  for (const [i, attacker] of attackers.entries())
    attacker.send(times(200, (j) => `EVAL "while true do end" 1 loop${i}:${j}\r\n`).join(''))
  // The node cannot tell an attacker from another client before it has run one of the attacker's scripts.
  await Promise.all(attackers.map((attacker) => attacker.receivedTimes('was stopped', 1)))
  const count = ['EVAL', "return redis.call('incr', KEYS[1])", '1', 'served']
  for (let i = 1; i <= 20; i++) assert.deepEqual(await send(count, 'GET served'), [`:${i}`, `${i}`])
})

test('with TLS, a client needs what an HTTP client needs', async (t) => {
  const paths = pathsIn(cluster.directory, 'node')
  const texts = await nodeTexts(await newAuthority())
  await writeTexts(paths, texts)
  await node.end('SIGKILL')
  const from = node.log.length
  node.spawn([
    ...Object.entries(paths).map(([name, path]) => `tls.${name}=${path}`),
    'http.tls.clientAuth=true'
  ])
  await node.logged(/^serving/, from)
  const open = (options: object) =>
    connect({ host: '127.0.0.1', port: redisPortOf(node), ...options })
  assert.equal(await text(open(texts).end('PING\r\nQUIT\r\n')), '+PONG\r\n+OK\r\n')
  assert.match(await text(open({ ca: texts.ca })), /^-NOAUTH .*no client certificate/)
  assert.match(await (await raw(t)).send('PING\r\n').closed(), /^-ERR .*rediss:/)
})
