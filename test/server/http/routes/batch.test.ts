import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { test } from 'node:test'
import { version } from '../../../repair/anti-entropy/memory-replica.ts'
import { nothing, serve } from '../in-process-server.ts'

const ops = Array.from({ length: 500 }, (_, i) => ({ op: 'get', bucket: 'b', key: `k${i}` }))
/** All reads of one tick may start before the first one returns. */
const atOnce = 32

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
