import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { after, before, test } from 'node:test'
import { type ChannelOptions, Client, credentials, Metadata } from '@grpc/grpc-js'
import {
  createGreeting,
  decodeHandshake,
  encodeHandshake
} from '../../../server/peers/codec/handshake-codec.ts'
import { exchangePath, passThrough } from '../../../server/peers/grpc/options.ts'
import { ClusterProcess, membersOf } from '../../processes/harness/cluster-process.ts'
import type { ServerProcess } from '../../processes/harness/server-process.ts'
import { describe, get, put } from '../../support/kv-client.ts'
import { residentMib } from '../../support/process-memory.ts'
import { RawConnection } from '../../support/raw-connection.ts'

const residentMibMax = 400
const linesPerMinuteMax = 100

let cluster: ClusterProcess
let node: ServerProcess

before(async () => {
  cluster = await ClusterProcess.start({ nodes: 2, set: ['replication.n=2'] })
  node = cluster.node(1)
})

after(() => cluster?.stop())

async function assertHealthy(): Promise<void> {
  const key = `/kv/healthy/${randomBytes(4).toString('hex')}`
  const written = await put(node.url, `${key}?w=all`, 'well')
  assert.equal(written.status, 204, describe(written))
  assert.equal((await get(node.url, key)).body.toString(), 'well')
  const members = await membersOf(node)
  assert.deepEqual(
    members.map(({ id, up }) => ({ id, up })),
    [
      { id: 'n1', up: true },
      { id: 'n2', up: true }
    ]
  )
  const { now } = await residentMib(node.pid)
  assert.ok(now < residentMibMax, `${Math.round(now)} MiB are in use`)
  assert.ok(node.log.length < linesPerMinuteMax, `${node.log.length} log lines`)
}

interface Exchange {
  readonly received: Uint8Array[]
  readonly status: number
  readonly details: string
}

/** Opens a peer stream, sends the messages, and resolves with the replies. */
function exchange(
  messages: readonly Uint8Array[],
  path = exchangePath,
  options: ChannelOptions = {}
): Promise<Exchange> {
  const client = new Client(node.settings.peer, credentials.createInsecure(), {
    'grpc.use_local_subchannel_pool': 1,
    ...options
  })
  const metadata = new Metadata()
  metadata.set('anneal-channel', 'small')
  const stream = client.makeBidiStreamRequest(path, passThrough, passThrough, metadata)
  const received: Uint8Array[] = []
  return new Promise((resolve) => {
    stream.on('data', (message: Uint8Array) => {
      // A keepalive.
      if (message.length === 0) return
      received.push(message)
      // The side that receives a refusal closes the stream.
      stream.cancel()
    })
    stream.on('error', () => {})
    stream.once('status', ({ code, details }) => {
      client.close()
      resolve({ received, status: code, details })
    })
    for (const message of messages) stream.write(message)
  })
}

test('a connection that is not gRPC is closed', async () => {
  const url = `http://${node.settings.peer}`
  const nonsense = [
    randomBytes(10_000),
    'GET / HTTP/1.1\r\nHost: a\r\n\r\n',
    `PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n${'x'.repeat(10_000)}`
  ]
  await Promise.all(
    nonsense.map(async (bytes) => (await RawConnection.open(url)).send(bytes).closed())
  )
  await assertHealthy()
})

test('foreign calls are answered as unimplemented', async () => {
  const { status } = await exchange([], '/grpc.health.v1.Health/Check')
  assert.equal(status, 12)
  await assertHealthy()
})

test('messages that are not a handshake are refused', async () => {
  const messages = [randomBytes(500), Buffer.alloc(100_000, 0xff)]
  for (const message of messages) {
    const { received } = await exchange([message])
    assert.match(Buffer.concat(received).toString('latin1'), /does not speak this protocol/)
  }
  const outOfOrder = encodeHandshake({ case: 'proof', value: { proof: randomBytes(32) } })
  const { received } = await exchange([outOfOrder])
  assert.match(Buffer.concat(received).toString('latin1'), /out of order/)
  await assertHealthy()
})

test('a peer that sends nothing, or only keepalives, is disconnected', async () => {
  const { received } = await exchange([Buffer.alloc(0), Buffer.alloc(0)])
  assert.deepEqual(received, [])
  await assertHealthy()
})

test('an unauthenticated peer cannot fill the memory with compressed messages', async () => {
  const packed = { 'grpc.default_compression_algorithm': 2 }
  const flood = Array.from({ length: 8 }, () => {
    return exchange([Buffer.alloc(100 * 1024 * 1024)], exchangePath, packed)
  })
  await Promise.all(flood)
  const { peak } = await residentMib(node.pid)
  assert.ok(peak < residentMibMax, `${Math.round(peak)} MiB were in use`)
  await assertHealthy()
})

test('an endless stream of handshakes is refused without a log line for each', async () => {
  const refused = () =>
    encodeHandshake({
      case: 'refused',
      value: { code: 'secret', detail: randomBytes(8).toString('hex') }
    })
  const flood = async () => {
    for (let i = 0; i < 40; i++) await exchange([refused()])
  }
  await Promise.all(Array.from({ length: 8 }, flood))
  await assertHealthy()
})

test('a thousand idle connections do not lock out a peer', async () => {
  const url = `http://${node.settings.peer}`
  const silent = await Promise.all(Array.from({ length: 1000 }, () => RawConnection.open(url)))
  try {
    const peer = cluster.node(2)
    await peer.end('SIGKILL')
    await peer.start()
    await cluster.settled()
    await assertHealthy()
  } finally {
    for (const connection of silent) connection.destroy()
  }
})

test('a refusal from a stranger reaches neither the log nor the status', async () => {
  await exchange([
    encodeHandshake({ case: 'refused', value: { code: 'cluster_id', detail: 'planted' } })
  ])
  const status = await get(node.url, '/admin/status')
  assert.doesNotMatch(`${JSON.stringify(node.log)}${status.body}`, /planted/)
})

test('a stranger of an earlier release is not greeted while a member is down', async () => {
  await cluster.node(2).end('SIGKILL')
  await node.until('sees n2 down', async () => (await membersOf(node)).some(({ up }) => !up))
  const guess = { clusterName: 'guess', nodeId: 'old', release: '0.2.0', protocolVersion: 3 }
  const hello = encodeHandshake({ case: 'hello', value: createGreeting(guess) })
  const [reply] = (await exchange([hello])).received.map(decodeHandshake)
  assert.ok(reply?.case === 'refused' && reply.value.code === 'protocol', JSON.stringify(reply))
  assert.doesNotMatch(reply.value.detail, /anneal|n1/)
})
