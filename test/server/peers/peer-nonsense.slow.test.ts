import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { connect } from 'node:http2'
import { after, before, test } from 'node:test'
import { Client, compressionAlgorithms, credentials, Metadata } from '@grpc/grpc-js'
import { messageBytesMax } from '../../../core/limits.ts'
import {
  handshakeKey,
  handshakeMethod,
  passThrough,
  pathOf
} from '../../../server/peers/grpc/calls.ts'
import { decodeHandshake, encodeHandshake } from '../../../server/peers/handshake.ts'
import { methods, probeMethod, sessionMethod } from '../../../server/peers/requests.ts'
import { ClusterProcess, membersOf } from '../../processes/harness/cluster-process.ts'
import type { ServerProcess } from '../../processes/harness/server-process.ts'
import { describe, get, put } from '../../support/kv-client.ts'
import { residentMib } from '../../support/process-memory.ts'
import { RawConnection } from '../../support/raw-connection.ts'
import { createGreeting } from './greetings.ts'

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

/** Calls a method as an ordinary gRPC client. Resolves with the response, or with null if the call fails. */
function callAsStranger(
  path: string,
  message: Buffer,
  metadata = new Metadata()
): Promise<Buffer | null> {
  const client = new Client(node.settings.peer, credentials.createInsecure(), {
    'grpc.use_local_subchannel_pool': 1,
    'grpc.default_compression_algorithm': compressionAlgorithms.gzip
  })
  return new Promise((resolve) => {
    client.makeUnaryRequest(
      path,
      passThrough,
      passThrough,
      message,
      metadata,
      (_error, response) => {
        client.close()
        resolve(response ?? null)
      }
    )
  })
}

/** Sends a step of the handshake, and resolves with the reply. That is empty if the node has only closed the connection. */
async function exchange(step: Uint8Array): Promise<Buffer> {
  const metadata = new Metadata()
  metadata.set(handshakeKey, Buffer.from(step))
  return (
    (await callAsStranger(pathOf(handshakeMethod), Buffer.alloc(0), metadata)) ?? Buffer.alloc(0)
  )
}

test('a connection that speaks another protocol is closed', async () => {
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

test('a stranger can call no method', async () => {
  const paths = [...Object.values(methods), sessionMethod, probeMethod].map(pathOf)
  const responses = await Promise.all(paths.map((path) => callAsStranger(path, Buffer.alloc(0))))
  assert.deepEqual(new Set(responses), new Set([null]))
  await assertHealthy()
})

test('messages that are not a handshake are refused', async () => {
  for (const message of [Buffer.alloc(0), Buffer.alloc(500, 0xff), Buffer.alloc(20_000, 0xff)]) {
    assert.match((await exchange(message)).toString('latin1'), /does not speak this protocol/)
  }
  const outOfOrder = encodeHandshake({ case: 'proof', value: { proof: randomBytes(32) } })
  assert.match((await exchange(outOfOrder)).toString('latin1'), /out of order/)
  await assertHealthy()
})

test('a peer that sends nothing is disconnected', async () => {
  await (await RawConnection.open(`http://${node.settings.peer}`)).closed()
  await assertHealthy()
})

test('an unauthenticated peer cannot fill the memory with large or compressed messages', async () => {
  const large = Buffer.alloc(100 * 1024 * 1024)
  const flood = Array.from({ length: 4 }, () => [
    callAsStranger(pathOf(handshakeMethod), large),
    callAsStranger(pathOf(methods.askLoad), large),
    callAsStranger(pathOf(methods.replicate), large)
  ])
  await Promise.all(flood.flat())
  const { peak } = await residentMib(node.pid)
  assert.ok(peak < residentMibMax, `${Math.round(peak)} MiB were in use`)
  await assertHealthy()
})

test('strangers who send without end on many connections cannot fill the memory', async () => {
  const paths = [pathOf(handshakeMethod), pathOf(methods.askLoad), '/no.such/Method']
  // A gRPC message of the largest size, without its last byte.
  const unfinished = Buffer.alloc(4 + messageBytesMax.call)
  unfinished.writeUInt32BE(messageBytesMax.call, 1)
  const flood = (path: string) => {
    const session = connect(`http://${node.settings.peer}`).on('error', () => {})
    for (let i = 0; i < (path === paths[0] ? 1 : 20); i++) {
      const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc' }
      session
        .request(headers)
        .on('error', () => {})
        .resume()
        .write(unfinished)
    }
    return new Promise((closed) => session.once('close', closed))
  }
  await Promise.all(paths.flatMap((path) => Array.from({ length: 300 }, () => flood(path))))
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
    for (let i = 0; i < 40; i++) await exchange(refused())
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
  await exchange(
    encodeHandshake({ case: 'refused', value: { code: 'cluster_id', detail: 'planted' } })
  )
  const { body } = await get(node.url, '/admin/status')
  assert.doesNotMatch(`${JSON.stringify(node.log)}${body}`, /planted/)
})

test('a stranger of an earlier release is not greeted while a member is down', async () => {
  await cluster.node(2).end('SIGKILL')
  await node.until('sees n2 down', async () => (await membersOf(node)).some(({ up }) => !up))
  const guess = { clusterName: 'guess', nodeId: 'old', release: '0.2.0', protocolVersion: 3 }
  const hello = encodeHandshake({ case: 'hello', value: createGreeting(guess) })
  const reply = decodeHandshake(await exchange(hello))
  assert.ok(reply?.case === 'refused' && reply.value.code === 'protocol', JSON.stringify(reply))
  assert.doesNotMatch(reply.value.detail, /anneal|n1/)
})
