import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { type TestContext, test } from 'node:test'
import Fastify from 'fastify'
import { Admission } from '../../../../server/http/admission.ts'
import { validateRequests } from '../../../../server/http/request-validator.ts'
import type { HttpContext } from '../../../../server/http/response.ts'
import { registerBatchRoute } from '../../../../server/http/routes/batch.ts'
import type { KeyView } from '../../../../server/requests/data-service.ts'
import { version } from '../../../repair/anti-entropy/memory-replica.ts'

const ops = Array.from({ length: 500 }, (_, i) => ({ op: 'get', bucket: 'b', key: `k${i}` }))
/** All reads of one tick may start before the first one returns. */
const atOnce = 32

/** A server with only the batch route. `get` implements reads. */
async function serve(t: TestContext, maxInFlightBytes: number, get: () => Promise<KeyView>) {
  const limits = { maxInFlightRequests: 10, maxInFlightBytes, maxValueBytes: 1024 * 1024 }
  const admission = new Admission(limits)
  const app = Fastify({ forceCloseConnections: true })
  validateRequests(app, () => 3)
  const node = { servesData: true, data: { get }, config: { replication: { n: 3, regions: null } } }
  app.addHook('onRequest', async (request) => {
    request.grant = { name: null, role: 'admin', buckets: ['*'], expiresAtMs: 0 }
  })
  registerBatchRoute(app, { node, admission } as unknown as HttpContext)
  const url = await app.listen({ port: 0, host: '127.0.0.1' })
  t.after(() => app.close())
  return { app, admission, url }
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
  const { promise: hasLeft, resolve: leave } = Promise.withResolvers<void>()
  const { app, admission, url } = await serve(t, 1024 * 1024, async () => {
    reads++
    client.destroy()
    await hasLeft
    return nothing
  })
  app.server.once('connection', (socket) => socket.once('close', leave))
  const client = connect(Number(new URL(url).port), '127.0.0.1')
  const body = JSON.stringify({ ops })
  const head = `Host: a\r\nContent-Type: application/json\r\nContent-Length: ${body.length}`
  client.write(`POST /kv/batch HTTP/1.1\r\n${head}\r\n\r\n${body}`)
  await once(client, 'close')
  await hasLeft
  while (admission.requestsInFlight > 0) await new Promise((resolve) => setImmediate(resolve))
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
