import assert from 'node:assert/strict'
import dns from 'node:dns'
import type { ServerResponse } from 'node:http'
import { test } from 'node:test'
import { AnnealClient } from '../../client/client.ts'
import {
  deadAddress,
  sendJson,
  sendMissing,
  sendProblem,
  sendSiblings,
  sendValue,
  startFakeNode
} from '../cli/fake-node.ts'
import { failureOf } from './client-failure.ts'

const unreachable = `http://${deadAddress}`

/** A write that has no idempotency key, and so is never repeated. */
const patch = (client: AnnealClient) => client.patch('b', 'k', [])

type LookupAll = (error: Error | null, addresses: readonly dns.LookupAddress[]) => void

test('get returns the value with all its metadata', async (t) => {
  const node = await startFakeNode(t, (_, response) => sendValue(response, 'v', 'c1'))
  const result = await new AnnealClient({ nodes: [node.url] }).get('b', 'k')
  assert.equal(result.kind, 'value')
  assert.ok(result.kind === 'value')
  assert.equal(Buffer.from(result.value).toString(), 'v')
  assert.equal(result.context, 'c1')
  assert.deepEqual([...result.meta], [['colour', 'blue']])
})

test('siblings and missing keys are results, not errors', async (t) => {
  const node = await startFakeNode(t, (request, response) => {
    if (request.url.endsWith('/many')) sendSiblings(response, ['\u00e9', ''], 'c1')
    else sendMissing(response, request.url.endsWith('/gone') ? 'c2' : undefined)
  })
  const client = new AnnealClient({ nodes: [node.url] })
  const many = await client.get('b', 'many')
  assert.ok(many.kind === 'siblings')
  assert.deepEqual(
    many.siblings.map(({ value }) => Buffer.from(value).toString()),
    ['\u00e9', '']
  )
  const gone = { kind: 'missing', deleted: true, context: 'c2' }
  assert.deepEqual(await client.get('b', 'gone'), gone)
  assert.deepEqual(await client.head('b', 'gone'), gone)
  const never = { kind: 'missing', deleted: false, context: null }
  assert.deepEqual(await client.get('b', 'never'), never)
})

test('put sends its options and returns the context and the ETag', async (t) => {
  const node = await startFakeNode(t, (_, response) =>
    response.writeHead(204, { 'causal-context': 'c2', etag: '"e"' }).end()
  )
  const client = new AnnealClient({ nodes: [`${node.url}/`] })
  const meta = new Map([['colour', 'red']])
  const options = {
    context: 'c1',
    contentType: 'a/b',
    meta,
    ttlSeconds: 5,
    w: 'all',
    sloppy: false
  }
  const result = await client.put('b', 'k', 'v', { ...options, w: 'all' })
  assert.deepEqual(result, { context: 'c2', etag: 'e', expires: null })
  const [request] = node.requests
  assert.equal(request?.url, '/kv/b/k?sloppy=false&w=all&ttl=5')
  assert.equal(request?.headers['content-type'], 'a/b')
  assert.equal(request?.headers['x-meta-colour'], 'red')
  assert.equal(request?.headers['causal-context'], 'c1')
})

test('batch encodes values, and list paginates', async (t) => {
  const node = await startFakeNode(t, (request, response) => {
    if (request.method === 'POST') sendJson(response, 200, { results: [{ status: 204 }] })
    else sendJson(response, 200, { keys: ['a', 'b'], cursor: 'next' })
  })
  const client = new AnnealClient({ nodes: [node.url] })
  const value = Buffer.from('v')
  const results = await client.batch([{ op: 'put', bucket: 'b', key: 'k', value }])
  assert.equal(results[0]?.status, 204)
  const { ops } = JSON.parse(node.requests[0]?.body ?? '')
  assert.deepEqual(ops, [{ op: 'put', bucket: 'b', key: 'k', value: 'dg==' }])
  const page = await client.list('b', { prefix: 'x y', limit: 2 })
  assert.deepEqual(page, { keys: ['a', 'b'], cursor: 'next' })
  assert.equal(node.requests[1]?.url, '/kv/b?prefix=x+y&limit=2')
})

test('an aborted call rejects without trying another node', async (t) => {
  const controller = new AbortController()
  const reason = new Error('the user has left')
  const silent = await startFakeNode(t, () => {
    if (silent.requests.length === 2) controller.abort(reason)
  })
  const other = await startFakeNode(t, () => {})
  const client = new AnnealClient({ nodes: [silent.url, other.url] })
  const { signal } = controller
  const calls = [client.put('b', 'k', 'v', { signal }), client.list('b', { signal })]
  for (const error of await Promise.all(calls.map(failureOf))) {
    assert.deepEqual([error.code, error.cause, error.sent], ['aborted', reason, true])
  }
  assert.equal(other.requests.length, 0)
  const late = await failureOf(client.get('b', 'k', { signal }))
  assert.deepEqual([late.code, late.sent], ['aborted', false])
  assert.equal(silent.requests.length, 2)
})

test('responses from another kind of server are errors', async (t) => {
  for (const status of [200, 204, 404]) {
    const page = status === 204 ? '' : '<h1>It works!</h1>'
    const other = await startFakeNode(t, (_, response) => response.writeHead(status).end(page))
    const client = new AnnealClient({ nodes: [other.url] })
    assert.match((await failureOf(client.put('b', 'k', 'v'))).code, /^unexp/)
    assert.match((await failureOf(client.delete('b', 'k'))).code, /^unexp/)
    assert.match((await failureOf(client.get('b', 'k'))).code, /^unexp/)
    assert.match((await failureOf(client.head('b', 'k'))).code, /^unexp/)
  }
})

test('invalid arguments are rejected before anything is sent', async (t) => {
  const node = await startFakeNode(t, (_, response) => sendValue(response, 'v', 'c1'))
  const client = new AnnealClient({ nodes: [node.url] })
  const strange: unknown[] = [undefined, null, 1, { a: 1 }, ['a'], new Map()]
  for (const value of strange as string[]) {
    const refused = await failureOf(client.put('b', 'k', value))
    assert.match(refused.message, /a value is a string, a Uint8Array or an ArrayBuffer/)
    assert.deepEqual([refused.code, refused.sent], ['bad_parameter', false])
    const batch = client.batch([{ op: 'put', bucket: 'b', key: 'k', value }])
    assert.equal((await failureOf(batch)).code, 'bad_parameter')
  }
  const misfits = [
    { meta: { 'two words': 'x' } },
    { meta: { colour: 'red\nblue' } },
    { contentType: 'text/\u{1f995}' },
    { context: 'c\n1' }
  ]
  for (const options of misfits) {
    assert.match(
      (await failureOf(client.put('b', 'k', 'v', options))).message,
      /invalid character in header/
    )
  }
  assert.equal(node.requests.length, 0)
})

test('the constructor rejects an empty list and invalid URLs', () => {
  for (const nodes of [[], [''], ['ftp://a'], ['http://'], ['8802']]) {
    assert.throws(() => new AnnealClient({ nodes }), TypeError)
  }
})

test('an error carries the fields of the problem', async (t) => {
  const node = await startFakeNode(t, (_, response) =>
    sendJson(response, 503, { code: 'quorum_unavailable', title: 't', detail: 'd', needed: 2 })
  )
  const error = await failureOf(new AnnealClient({ nodes: [node.url] }).put('b', 'k', 'v'))
  assert.deepEqual([error.code, error.status, error.message], ['quorum_unavailable', 503, 'd'])
  assert.equal(error.problem['needed'], 2)
  assert.equal(error.node, node.url)
})

test('the client fails over from an unavailable node and stays with the next', async (t) => {
  const good = await startFakeNode(t, (_, response) => sendValue(response, 'v', 'c'))
  const unready = await startFakeNode(t, (_, response) => sendProblem(response, 503, 'not_ready'))
  for (const bad of [unreachable, unready.url]) {
    const client = new AnnealClient({ nodes: [bad, good.url] })
    assert.equal((await client.get('b', 'k')).kind, 'value')
    await client.put('b', 'k', 'v')
  }
  assert.equal(unready.requests.length, 1)
  assert.equal(good.requests.length, 4)
})

test('the client fails over from an overloaded node, unless it may have stored the write', async (t) => {
  const overloaded = (stored: object) => (_: unknown, response: ServerResponse) =>
    sendJson(response, 503, { code: 'overloaded', title: 't', detail: 'd', ...stored })
  const good = await startFakeNode(t, (_, response) => sendValue(response, 'v', 'c'))
  const refusing = await startFakeNode(t, overloaded({ stored: false }))
  await new AnnealClient({ nodes: [refusing.url, good.url] }).put('b', 'k', 'v')
  const unsure = await startFakeNode(t, overloaded({}))
  const client = () => new AnnealClient({ nodes: [unsure.url, good.url] })
  assert.equal((await client().get('b', 'k')).kind, 'value')
  assert.equal((await failureOf(client().put('b', 'k', 'v'))).code, 'overloaded')
})

test('HEAD fails over after an error without a body', async (t) => {
  const unready = await startFakeNode(t, (_, response) => response.writeHead(503).end())
  const good = await startFakeNode(t, (_, response) => sendValue(response, '', 'c'))
  const client = new AnnealClient({ nodes: [unready.url, good.url] })
  assert.equal((await client.head('b', 'k')).kind, 'value')
})

test('every node is tried before a call fails', async (t) => {
  const good = await startFakeNode(t, (_, response) => sendValue(response, 'v', 'c'))
  const client = new AnnealClient({ nodes: [unreachable, unreachable, good.url] })
  await client.put('b', 'k', 'v')
  assert.equal((await client.get('b', 'k')).kind, 'value')
  const alone = new AnnealClient({ nodes: [unreachable, unreachable, unreachable] })
  assert.equal((await failureOf(alone.get('b', 'k'))).code, 'unreachable')
})

test('if all nodes fail, a refusal is reported in preference to a connection error', async (t) => {
  const unready = await startFakeNode(t, (_, response) => sendProblem(response, 503, 'not_ready'))
  for (const nodes of [
    [unready.url, unreachable],
    [unreachable, unready.url]
  ]) {
    const client = new AnnealClient({ nodes })
    for (const call of [() => client.get('b', 'k'), () => client.put('b', 'k', 'v')]) {
      const { code, status, node } = await failureOf(call())
      assert.deepEqual([code, status, node], ['not_ready', 503, unready.url])
    }
  }
  // The caller must learn that a node may have applied the write.
  const cut = await startFakeNode(t, (_, response) => response.destroy())
  const client = new AnnealClient({ nodes: [unready.url, cut.url] })
  assert.equal((await failureOf(patch(client))).code, 'unreachable')
})

test('a silent node fails only one patch', async (t) => {
  const silent = await startFakeNode(t, () => {})
  const good = await startFakeNode(t, (_, response) => sendValue(response, 'v', 'c'))
  const client = new AnnealClient({ nodes: [silent.url, good.url], timeoutMs: 1500 })
  const error = await failureOf(patch(client))
  assert.deepEqual([error.code, error.sent], ['unreachable', true])
  await client.put('b', 'k', 'v')
  assert.deepEqual([silent.requests.length, good.requests.length], [1, 1])
})

test('a silent node fails only one call, even if the caller aborts early', async (t) => {
  const impatient = new AbortController()
  const silent = await startFakeNode(t, () => impatient.abort())
  const good = await startFakeNode(t, (_, response) => sendValue(response, 'v', 'c'))
  const client = new AnnealClient({ nodes: [silent.url, good.url] })
  const error = await failureOf(client.get('b', 'k', { signal: impatient.signal }))
  assert.equal(error.code, 'aborted')
  assert.equal((await client.get('b', 'k')).kind, 'value')
  assert.equal(silent.requests.length, 1)
})

test('a patch is not retried after an error without a body', async (t) => {
  const proxy = await startFakeNode(t, (_, response) => response.writeHead(503).end())
  const good = await startFakeNode(t, (_, response) => sendValue(response, 'v', 'c'))
  const client = new AnnealClient({ nodes: [proxy.url, good.url] })
  assert.equal((await failureOf(patch(client))).code, 'unexplained')
  assert.equal(good.requests.length, 0)
})

test('a patch that may have arrived is not repeated, a read is', async (t) => {
  const cut = await startFakeNode(t, (_, response) => response.destroy())
  const good = await startFakeNode(t, (_, response) => sendValue(response, 'v', 'c'))
  const nodes = [cut.url, good.url]
  const error = await failureOf(patch(new AnnealClient({ nodes })))
  assert.deepEqual([error.code, error.sent], ['unreachable', true])
  assert.equal(good.requests.length, 0)
  assert.equal((await new AnnealClient({ nodes }).get('b', 'k')).kind, 'value')
  const unsent = await failureOf(new AnnealClient({ nodes: [unreachable] }).put('b', 'k', 'v'))
  assert.equal(unsent.sent, false)
})

test('a write fails over if connecting fails on both addresses of a node', async (t) => {
  const good = await startFakeNode(t, (_, response) => sendValue(response, 'v', 'c'))
  const addresses = [
    { address: 'fe80::1', family: 6 },
    { address: '127.0.0.1', family: 4 }
  ]
  t.mock.method(dns, 'lookup', (_host: string, _options: unknown, done: LookupAll) =>
    process.nextTick(done, null, addresses)
  )
  const restarting = unreachable.replace('127.0.0.1', 'n1.example')
  await new AnnealClient({ nodes: [restarting, good.url] }).put('b', 'k', 'v')
  assert.equal(good.requests.length, 1)
})

test('a call to a silent node times out', async (t) => {
  const silent = await startFakeNode(t, () => {})
  const client = new AnnealClient({ nodes: [silent.url], timeoutMs: 50 })
  assert.match((await failureOf(client.status())).message, /no answer in time/)
})

test('the timeout of a call can extend that of the client but not shorten it', async (t) => {
  const node = await startFakeNode(t, (request, response) => {
    if (request.method === 'POST') sendJson(response, 200, { results: [] })
    else if (request.method === 'GET') sendValue(response, 'v', 'c1')
    else response.writeHead(204, { 'causal-context': 'c2' }).end()
  })
  const timeout = t.mock.method(AbortSignal, 'timeout')
  // The client subtracts the time that has passed.
  t.mock.method(performance, 'now', () => 0)
  const client = new AnnealClient({ nodes: [node.url], timeoutMs: 8000 })
  const calls = [
    (timeoutMs?: number) => client.get('b', 'k', { timeoutMs }),
    (timeoutMs?: number) => client.put('b', 'k', 'v', { timeoutMs }),
    (timeoutMs?: number) => client.delete('b', 'k', { timeoutMs }),
    (timeoutMs?: number) => client.batch([], { timeoutMs })
  ]
  for (const call of calls) {
    for (const [timeoutMs, waitedAtLeast] of [
      [undefined, 8000],
      [1, 8000],
      [60_000, 60_001]
    ] as const) {
      timeout.mock.resetCalls()
      await call(timeoutMs)
      const waited = timeout.mock.calls.map((one) => one.arguments[0])
      assert.equal(waited.length, 1)
      assert.ok((waited[0] ?? 0) >= waitedAtLeast, `${waited} ms for ${timeoutMs}`)
    }
  }
})

test('quarantine returns all pages', async (t) => {
  const ids = Array.from({ length: 2003 }, (_, i) => String(i).padStart(5, '0'))
  const node = await startFakeNode(t, ({ url }, response) => {
    const query = new URL(url, 'http://any').searchParams
    const from = query.has('after') ? ids.indexOf(query.get('after') ?? '') + 1 : 0
    const page = ids.slice(from, from + Number(query.get('limit')))
    sendJson(
      response,
      200,
      page.map((id) => ({ id }))
    )
  })
  const entries = await new AnnealClient({ nodes: [node.url] }).quarantine()
  assert.deepEqual(
    entries.map(({ id }) => id),
    ids
  )
})

test('a response that breaks off is an error, not a shorter value', async (t) => {
  const node = await startFakeNode(t, (_, response) => {
    response.writeHead(200, { 'causal-context': 'c1', 'content-length': 10 })
    response.write('half', () => response.destroy())
  })
  const error = await failureOf(new AnnealClient({ nodes: [node.url] }).get('b', 'k'))
  assert.deepEqual([error.code, error.sent], ['unreachable', true])
})
