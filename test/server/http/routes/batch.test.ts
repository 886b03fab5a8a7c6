import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { type TestContext, test } from 'node:test'
import type { KeyView } from '../../../../server/data/data-request.ts'
import { Gateway } from '../../../../server/gateway/gateway.ts'
import { startHttpServer } from '../../../../server/http/http-server.ts'
import { RequestMemory } from '../../../../server/process/request-memory.ts'
import { systemClock, systemTimers } from '../../../../server/process/system-ports.ts'
import { version } from '../../../repair/anti-entropy/memory-replica.ts'
import { SimCluster } from '../../../sim/world/sim-cluster.ts'

const ops = Array.from({ length: 500 }, (_, i) => ({ op: 'get', bucket: 'b', key: `k${i}` }))
/** All reads of one tick may start before the first one returns. */
const atOnce = 32

/** A server in this process. `get` implements reads. */
async function serve(t: TestContext, maxInFlightBytes: number, get: () => Promise<KeyView>) {
  const cluster = new SimCluster({ seed: 1, nodes: 1 })
  assert.ok(await cluster.start())
  const node = cluster.nodeAt(0)
  const limits = { ...node.config.limits, maxInFlightBytes }
  const config = { ...node.config, limits, node: { ...node.config.node, http: '127.0.0.1:0' } }
  const memory = new RequestMemory(config, systemClock, systemTimers)
  const gateway = new Gateway(Object.assign(node, { config, memory, data: { get } }), 100)
  const server = await startHttpServer(node, gateway)
  t.after(() => server.close(0))
  return { gateway, url: `http://${server.address}` }
}

const nothing: KeyView = {
  state: 'none',
  siblings: [],
  context: null,
  etag: '',
  answered: 1,
  asked: 1,
  hinted: 0
}

test('a batch stops reading when its client disconnects', async (t) => {
  let reads = 0
  const { gateway, url } = await serve(t, 1024 * 1024, async () => {
    reads++
    client.destroy()
    while (gateway.connections.used > 0) await new Promise((resolve) => setImmediate(resolve))
    return nothing
  })
  const client = connect(Number(new URL(url).port), '127.0.0.1')
  const body = JSON.stringify({ ops })
  const head = `Host: a\r\nContent-Type: application/json\r\nContent-Length: ${body.length}`
  client.write(`POST /kv/batch HTTP/1.1\r\n${head}\r\n\r\n${body}`)
  await once(client, 'close')
  while (gateway.dataRequests.used > 0) await new Promise((resolve) => setImmediate(resolve))
  assert.ok(reads <= atOnce, `${reads} of ${ops.length} keys were read`)
})

test('a batch stops reading when its results exceed the memory limit', async (t) => {
  let reads = 0
  const value = version('n1', [], { value: Buffer.alloc(60_000) })
  const { url } = await serve(t, 100_000, async () => {
    reads++
    return { ...nothing, state: 'found', siblings: [value], context: 'c' }
  })
  const headers = { 'Content-Type': 'application/json' }
  const body = JSON.stringify({ ops })
  const answer = await fetch(`${url}/kv/batch`, { method: 'POST', headers, body })
  const { results } = (await answer.json()) as { results: { status: number; code?: string }[] }
  assert.equal(results.filter(({ status }) => status === 200).length, 1)
  assert.equal(results.filter(({ code }) => code === 'overloaded').length, ops.length - 1)
  assert.ok(reads <= atOnce, `${reads} of ${ops.length} keys were read`)
})

test('small batches are admitted as single requests, and wait for no turn', async (t) => {
  const [batches, size] = [20, 3]
  const allReading = Promise.withResolvers<number>()
  let reads = 0
  const { gateway, url } = await serve(t, 1024 * 1024, async () => {
    if (++reads === batches * size) allReading.resolve(gateway.dataRequests.used)
    await allReading.promise
    return nothing
  })
  const body = JSON.stringify({ ops: ops.slice(0, size) })
  const send = async () => (await fetch(`${url}/kv/batch`, { method: 'POST', body })).text()
  await Promise.all(Array.from({ length: batches }, send))
  assert.equal(await allReading.promise, batches * size)
})
