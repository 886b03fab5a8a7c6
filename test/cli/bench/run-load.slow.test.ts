import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { test } from 'node:test'
import {
  LoadControl,
  type LoadPlan,
  type LoadResult,
  runLoad
} from '../../../cli/bench/run-load.ts'
import { mergeLatencies } from '../../../cli/bench/statistics.ts'
import { StubServer } from './stub-server.ts'

const connections = 4

async function withStub(body: (stub: StubServer) => Promise<void>): Promise<void> {
  const stub = new StubServer()
  await stub.listen()
  try {
    await body(stub)
  } finally {
    await stub.close()
  }
}

function planOf(port: number, changes: Partial<LoadPlan> = {}): LoadPlan {
  return {
    urls: [`http://127.0.0.1:${port}`],
    operation: 'put',
    bucket: 'b c',
    keys: { kind: 'each', from: 0, to: 500 },
    valueBytes: 100,
    connections,
    timeoutMs: 60_000,
    ...changes
  }
}

function succeeded(result: LoadResult): number {
  return mergeLatencies(result.sections).count
}

test('each key is written once, over keep-alive connections', () =>
  withStub(async (stub) => {
    const result = await runLoad(planOf(stub.port))
    assert.equal(succeeded(result), 500)
    assert.equal(stub.count('PUT'), 500)
    assert.deepEqual(result.errors, {})
    assert.equal(result.reconnects, 0)
    assert.equal(stub.pathsBySocket.size, connections)
    assert.equal(stub.values.size, 500)
    assert.ok(stub.values.has('/kv/b%20c/key-0000000000'))
    assert.ok(stub.values.has('/kv/b%20c/key-0000000499'))
    const values = [...stub.values.values()]
    assert.ok(values.every((value) => value.length === 100))
    assert.equal(new Set(values.map((value) => value.toString('hex'))).size, 500)
    assert.ok(result.elapsedMs > 0)
  }))

test('every operation that began before the time was up is answered and counted', () =>
  withStub(async (stub) => {
    await runLoad(planOf(stub.port, { keys: { kind: 'each', from: 0, to: 10 } }))
    const result = await runLoad(
      planOf(stub.port, {
        operation: 'get',
        keys: { kind: 'random', count: 10, seed: 7 },
        durationMs: 100
      })
    )
    assert.ok(succeeded(result) >= connections)
    assert.equal(succeeded(result), stub.count('GET'))
    assert.deepEqual(result.errors, {})
  }))

test('connections are spread over the targets by their numbers', () =>
  withStub((one) =>
    withStub(async (other) => {
      await runLoad(planOf(0, { urls: [one.url, other.url], firstConnection: 3, connections: 3 }))
      assert.equal(one.pathsBySocket.size, 1)
      assert.equal(other.pathsBySocket.size, 2)
    })
  ))

test('an update writes with the context that it has read', () =>
  withStub(async (stub) => {
    await runLoad(planOf(stub.port, { operation: 'create' }))
    const contexts: unknown[] = []
    stub.intercept = (request) => {
      if (request.method === 'PUT') contexts.push([request.url, request.headers['causal-context']])
      return false
    }
    const result = await runLoad(planOf(stub.port, { operation: 'update' }))
    assert.equal(succeeded(result), 500)
    assert.equal(contexts.length, 500)
    for (const [path, context] of contexts as [string, string][]) {
      assert.equal(context, `context-of-${path}`)
    }
    assert.ok([...stub.values.values()].every((value) => value.length === 100))
  }))

test('statuses from 400 count as errors and record no latency', () =>
  withStub(async (stub) => {
    stub.intercept = (_request, response, count) => {
      if (count % 5 !== 0) return false
      response.writeHead(count % 2 === 0 ? 503 : 409, { 'content-length': 4 }).end('oops')
      return true
    }
    const result = await runLoad(planOf(stub.port))
    assert.equal(succeeded(result), 400)
    assert.deepEqual(result.errors, { 409: 50, 503: 50 })
    assert.equal(stub.pathsBySocket.size, connections)
  }))

test('with triesNextNode, a 504 is repeated once on the next node, and a 409 is not', () =>
  withStub((one) =>
    withStub(async (other) => {
      const statuses = new Map([
        ['1', 504],
        ['2', 409],
        ['3', 504]
      ])
      one.intercept = ({ url = '' }, response) => {
        const status = statuses.get(url.slice(-1))
        if (status !== undefined) response.writeHead(status, { 'content-length': 0 }).end()
        return response.headersSent
      }
      other.intercept = (request, ...rest) =>
        request.url?.endsWith('3') === true && one.intercept(request, ...rest)
      const plan = { urls: [one.url, other.url], connections: 1, triesNextNode: true }
      const result = await runLoad(planOf(0, plan))
      assert.deepEqual([result.retries, result.errors], [100, { 409: 50, 504: 50 }])
      assert.deepEqual([succeeded(result), other.values.size], [400, 50])
    })
  ))

test('siblings are an answer; a missing key or a value of another length is an error', () =>
  withStub(async (stub) => {
    await runLoad(planOf(stub.port, { keys: { kind: 'each', from: 0, to: 499 } }))
    stub.intercept = (request, response) => {
      if (request.url?.endsWith('1') === true)
        response.writeHead(300, { 'content-length': 0 }).end()
      else if (request.url?.endsWith('2') === true)
        response.setHeader('content-length', 2).end('no')
      return response.headersSent
    }
    const result = await runLoad(planOf(stub.port, { operation: 'get' }))
    assert.deepEqual(result.errors, { 404: 1, wrong_length: 50 })
    assert.equal(succeeded(result), 449)
  }))

test('a connection that closes before the response counts as an error and is reopened', () =>
  withStub(async (stub) => {
    stub.intercept = (request, response, count) => {
      if (count % 50 === 0) request.socket.destroy()
      else if (count % 50 === 25) {
        response.writeHead(200, { 'content-length': 10 }).write('half')
        request.socket.end()
      }
      return count % 25 === 0
    }
    const result = await runLoad(planOf(stub.port))
    assert.equal(stub.count('PUT'), 500)
    assert.equal(succeeded(result), 480)
    assert.deepEqual(result.errors, { closed: 20 })
    assert.equal(result.reconnects, 20)
  }))

test('a server that closes after every answer loses no operation', () =>
  withStub(async (stub) => {
    stub.intercept = (_request, response) => {
      response.setHeader('connection', 'close')
      return false
    }
    const result = await runLoad(planOf(stub.port, { keys: { kind: 'each', from: 0, to: 40 } }))
    assert.equal(succeeded(result), 40)
    assert.deepEqual(result.errors, {})
    assert.equal(result.reconnects, 40)
  }))

test('an unanswered operation times out', () =>
  withStub(async (stub) => {
    stub.intercept = (_request, _response, count) => count === 1
    const keys = { kind: 'each', from: 0, to: 20 } as const
    const result = await runLoad(planOf(stub.port, { keys, timeoutMs: 1000 }))
    assert.deepEqual(result.errors, { timeout: 1 })
    assert.equal(succeeded(result), 19)
  }))

test('an unreachable server is an error and ends with the run', async () => {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  await once(server.close(), 'close')
  const result = await runLoad(planOf(port, { durationMs: 50 }))
  assert.equal(succeeded(result), 0)
  assert.deepEqual(Object.keys(result.errors), ['connect'])
})

test('a response that is not HTTP counts as malformed', async () => {
  const server = createServer((socket) => {
    socket.on('error', () => {})
    socket.once('data', () => socket.end('220 mail.example ESMTP\r\n\r\n'))
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const result = await runLoad(planOf(port, { keys: { kind: 'each', from: 0, to: 8 } }))
  assert.deepEqual(result.errors, { 'malformed: not a final HTTP/1.1 response': 8 })
  await once(server.close(), 'close')
})

test('latencies are recorded by section, and finish ends an unlimited run', () =>
  withStub(async (stub) => {
    const control = new LoadControl()
    stub.intercept = (_request, _response, count) => {
      if (count === 100 || count === 250) control.mark()
      if (count === 300) control.finish()
      return false
    }
    const endless = planOf(stub.port, { keys: { kind: 'random', count: 50, seed: 1 } })
    const result = await runLoad(endless, control)
    const counts = result.sections.map((section) => section.count)
    assert.equal(counts.length, 3)
    // An operation counts in the section in which it ends.
    assert.ok(Math.abs((counts[0] ?? 0) - 100) <= connections, String(counts))
    assert.ok(Math.abs((counts[1] ?? 0) - 150) <= connections, String(counts))
    assert.equal(stub.count('PUT'), succeeded(result))
    assert.ok(stub.count('PUT') <= 300 + connections)
  }))

test('operations that a slow response delays count from when they were due', () =>
  withStub(async (stub) => {
    stub.intercept = (_request, response, count) => {
      if (count === 1) setTimeout(() => response.writeHead(204).end(), 200)
      return count === 1
    }
    const keys = { kind: 'each', from: 0, to: 20 } as const
    const result = await runLoad(planOf(stub.port, { keys, connections: 1, opsPerSecond: 1000 }))
    assert.equal(succeeded(result), 20)
    assert.ok(mergeLatencies(result.sections).min >= 175_000)
  }))

test('a paced load completes every operation and does not exceed its rate', () =>
  withStub(async (stub) => {
    const keys = { kind: 'each', from: 0, to: 100 } as const
    const result = await runLoad(planOf(stub.port, { keys, opsPerSecond: 500 }))
    assert.equal(succeeded(result), 100)
    // The last of 100 operations is due 198 ms after the first.
    assert.ok(result.elapsedMs >= 197, String(result.elapsedMs))
  }))

test('an operation that is due exactly at the end of a run is not sent', (t) =>
  withStub(async (stub) => {
    // In floating point, 1000.1 + 200 - 1000.1 is less than 200.
    t.mock.method(performance, 'now', () => (stub.count('PUT') === 0 ? 1000.1 : 2000))
    const result = await runLoad(planOf(stub.port, { opsPerSecond: 500, durationMs: 200 }))
    assert.equal(succeeded(result), 100)
  }))
