import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { AnnealClient, type Merge } from '../../client/index.ts'
import { type FakeNode, sendProblem, sendValue, startFakeNode } from '../cli/fake-node.ts'

const statuses = {
  timeout: 504,
  not_ready: 503,
  too_many_siblings: 409,
  disk_full: 507,
  value_too_large: 413
}

function isFirstPut({ method, headers }: FakeNode['requests'][number]): boolean {
  return method === 'PUT' && String(headers['prefer']).includes('first-attempt')
}

/** Each read finds a higher number. Writes fail as listed, and then succeed. The bucket keeps no receipts. */
async function startNode(t: TestContext, failures: (keyof typeof statuses | 'reset')[]) {
  let reads = 0
  const node = await startFakeNode(t, (request, response) => {
    if (request.method === 'GET') return sendValue(response, String(10 * ++reads), `c${reads}`)
    if (!isFirstPut(request)) return sendProblem(response, 400, 'idempotency_unsupported')
    const failure = failures.shift()
    if (failure === 'reset') return response.destroy()
    if (failure !== undefined) return sendProblem(response, statuses[failure], failure)
    response.writeHead(204, { 'causal-context': 'written' }).end()
  })
  const writes = () =>
    node.requests
      .filter(isFirstPut)
      .map(({ body, headers }) => `${body} ${headers['causal-context']}`)
  return { client: new AnnealClient({ nodes: [node.url] }), writes, node }
}

const plusOne: Merge = ([first]) => String(Number(Buffer.from(first?.value ?? [])) + 1)

test('after an unknown outcome, update does not write again', async (t) => {
  for (const failure of ['timeout', 'reset'] as const) {
    const { client, writes } = await startNode(t, [failure])
    await assert.rejects(client.update('b', 'k', plusOne), { mayBeApplied: true })
    assert.deepEqual(writes(), ['11 c1'])
  }
})

test('after a refusal, update repeats the same write', async (t) => {
  const { client, writes } = await startNode(t, ['not_ready'])
  const { value, context } = await client.update('b', 'k', plusOne)
  assert.deepEqual([Buffer.from(value).toString(), context], ['11', 'written'])
  assert.deepEqual(writes(), ['11 c1', '11 c1'])
})

test('a merge may return a sibling, but no field that would be ignored', async (t) => {
  const { client, writes } = await startNode(t, [])
  const expiring = client.update('b', 'k', () => ({ value: 'v', ttlSeconds: 1 }))
  await assert.rejects(expiring, /unknown option ttlSeconds/)
  await client.update('b', 'k', ([first]) => first ?? '')
  assert.deepEqual(writes(), ['20 c2'])
})

test('update reads again if the key had too many siblings', async (t) => {
  const { client, writes } = await startNode(t, ['too_many_siblings'])
  await client.update('b', 'k', plusOne)
  assert.deepEqual(writes(), ['11 c1', '21 c2'])
})

test('update gives up after a lasting error, or when its time is over', async (t) => {
  const { client } = await startNode(t, ['value_too_large', 'not_ready'])
  await assert.rejects(client.update('b', 'k', plusOne), {
    code: 'value_too_large',
    mayBeApplied: false
  })
  await assert.rejects(client.update('b', 'k', plusOne, { retryForMs: 0 }), {
    code: 'not_ready',
    mayBeApplied: false
  })
})

test('an outage ends an update after ten seconds, and lost races do not', async (t) => {
  const { client, node } = await startNode(t, [
    ...Array(3).fill('too_many_siblings'),
    ...Array(20).fill('not_ready')
  ])
  // Each write takes six seconds.
  const writes = () => node.requests.filter(({ method }) => method === 'PUT').length
  t.mock.method(performance, 'now', () => 6000 * writes())
  await assert.rejects(client.update('b', 'k', plusOne), { code: 'not_ready' })
  assert.equal(writes(), 6)
})

test('a new handle writes although no majority can confirm the type, unless the type is another', async (t) => {
  const node = await startFakeNode(t, ({ method, url }, response) => {
    if (method === 'PATCH') return sendProblem(response, 503, 'quorum_unavailable')
    if (url.startsWith('/kv/typed/'))
      return response.writeHead(204, { 'causal-context': 'c' }).end()
    return response
      .writeHead(409)
      .end(JSON.stringify({ code: 'wrong_type', bucketType: 'siblings' }))
  })
  const client = new AnnealClient({ nodes: [node.url], ringAware: false })
  await client.lwwBucket('typed').put('k', 1)
  const before = node.requests.length
  await client.lwwBucket('typed').put('k', 2)
  assert.equal(node.requests.length, before + 1, 'the first write has shown the type')
  await assert.rejects(client.lwwBucket('untyped').put('k', 1), { code: 'quorum_unavailable' })
})

test('updates of one key take turns, and one that throws writes nothing', async (t) => {
  const { client, node } = await startNode(t, [])
  const failing = () => Promise.reject(new Error('no'))
  const results = await Promise.allSettled(
    [plusOne, failing, plusOne].map((merge) => client.update('b', 'k', merge))
  )
  assert.deepEqual(
    results.map(({ status }) => status),
    ['fulfilled', 'rejected', 'fulfilled']
  )
  assert.equal(node.requests.map(({ method }) => method).join(), 'GET,PUT,GET,GET,PUT')
})

test('a signal ends the retries', async (t) => {
  const { client } = await startNode(t, Array(1000).fill('not_ready'))
  const options = { signal: AbortSignal.timeout(100), retryForMs: 60_000 }
  await assert.rejects(client.update('b', 'k', plusOne, options), { code: 'aborted' })
})

test('a compare-and-set starts again after a 412, and never after an outcome that stays unknown', async (t) => {
  let revision = 0
  const failures: [number, string, false | 'unknown'][] = [
    [412, 'precondition_failed', false],
    [504, 'timeout', false],
    [503, 'not_ready', 'unknown'],
    [412, 'precondition_failed', false]
  ]
  const node = await startFakeNode(t, ({ method }, response) => {
    if (method === 'GET')
      return response
        .writeHead(200, { 'x-revision': ++revision, etag: `"${revision}"` })
        .end(`${10 * revision}`)
    const [status, code, applied] = failures.shift() ?? [500, 'internal']
    return response.writeHead(status).end(JSON.stringify({ code, applied }))
  })
  await assert.rejects(new AnnealClient({ nodes: [node.url] }).update('b', 'k', plusOne), {
    mayBeApplied: true
  })
  const writes = node.requests.filter(({ method }) => method === 'PUT')
  assert.deepEqual(
    writes.map(({ body, headers }) => `${body} ${headers['if-match']}`),
    ['11 1', '21 2', '21 2', '21 2']
  )
})

test('a compare-and-set that keeps losing ends with a conflict', async (t) => {
  const node = await startFakeNode(t, ({ method }, response) =>
    method === 'GET'
      ? response.writeHead(200, { 'x-revision': 1, etag: '"1"' }).end('1')
      : sendProblem(response, 412, 'precondition_failed')
  )
  const losing = new AnnealClient({ nodes: [node.url] }).update('b', 'k', plusOne, {
    retryForMs: 0
  })
  await assert.rejects(losing, { code: 'conflict', message: /kept changing the key "k"/ })
})
