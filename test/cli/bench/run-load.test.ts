import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { fillBucket } from '../../../cli/bench/fill-bucket.ts'
import { describeErrors, runLoad } from '../../../cli/bench/run-load.ts'
import { startStub } from './stub-server.ts'

/** Starts a stub, and returns it with a plan of exactly 100 operations. */
async function setUp(t: TestContext) {
  const stub = await startStub(t)
  const target = { urls: [stub.url], bucket: 'b c', valueBytes: 100, connections: 4 }
  return {
    stub,
    plan: { ...target, operation: 'put', keys: 20, rate: 1000, seconds: 0.1 } as const
  }
}

test('a fill writes a distinct value to each key, over kept connections to all nodes', async (t) => {
  const { stub, plan } = await setUp(t)
  const other = await startStub(t)
  await fillBucket({ ...plan, urls: [stub.url, other.url], firstKey: 5, connections: 3 })
  assert.deepEqual([stub.sockets.size, other.sockets.size], [2, 1])
  assert.equal(stub.count('PUT') + other.count('PUT'), 20)
  const written = new Map([...stub.values, ...other.values])
  assert.ok(written.has('/kv/b%20c/key-0000000005') && written.has('/kv/b%20c/key-0000000024'))
  assert.ok(written.values().every((value) => value.length === 100))
  assert.equal(new Set(written.values().map((value) => value.toString('hex'))).size, 20)
})

test('a fill repeats the writes that an overloaded node refuses', async (t) => {
  const { stub, plan } = await setUp(t)
  stub.intercept = (_request, response, count) =>
    count <= 2 && Boolean(response.writeHead(429).end())
  await fillBucket(plan)
  assert.equal(stub.values.size, 20)
})

test('an update writes with the context that it has read', async (t) => {
  const { stub, plan } = await setUp(t)
  await fillBucket({ ...plan, operation: 'upsert' })
  const matches: boolean[] = []
  stub.intercept = ({ method, url, headers }) => {
    if (method === 'PUT') matches.push(headers['causal-context'] === `context-of-${url}`)
    return false
  }
  await runLoad({ ...plan, operation: 'update' })
  assert.deepEqual(matches, Array(100).fill(true))
})

test('siblings are an answer; error statuses, wrong lengths and broken connections are counted', async (t) => {
  const { stub, plan } = await setUp(t)
  stub.intercept = (request, response, count) => {
    if (count <= 5) response.writeHead(503).end()
    else if (count <= 8) response.end('too short')
    else if (count === 9) request.socket.destroy()
    else response.writeHead(300).end()
    return true
  }
  const { operations, errors } = await runLoad({ ...plan, operation: 'get' })
  assert.equal(describeErrors(errors), '5 x 503, 3 x wrong_length, 1 x UND_ERR_SOCKET')
  assert.equal(operations, 91)
})

test('a paced load completes every operation and does not exceed its rate', async (t) => {
  const { plan } = await setUp(t)
  const { operations, seconds } = await runLoad({ ...plan, rate: 200, seconds: 0.5 })
  assert.equal(operations, 100)
  assert.ok(seconds >= 0.49, `${seconds}`)
})

test('operations that a slow response delays count from when they were due', async (t) => {
  const { stub, plan } = await setUp(t)
  stub.intercept = (_request, response, count) => {
    if (count === 1) setTimeout(() => response.writeHead(204).end(), 300)
    return count === 1
  }
  const { operations, p50Ms } = await runLoad({ ...plan, connections: 1 })
  assert.equal(operations, 100)
  assert.ok(p50Ms >= 190, `${p50Ms}`)
})

test('a signal ends a load after its outstanding operations', async (t) => {
  const { stub, plan } = await setUp(t)
  const stop = new AbortController()
  stub.intercept = (_request, _response, count) => {
    if (count === 30) stop.abort()
    return false
  }
  const { operations } = await runLoad({ ...plan, rate: undefined, seconds: 3600 }, stop.signal)
  assert.equal(operations, stub.count('PUT'))
})
