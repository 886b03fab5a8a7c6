import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { ClusterProcess } from '../../../support/cluster-process.ts'
import {
  describe,
  jsonOf,
  type Received,
  type Sent,
  send,
  sendJson
} from '../../../support/http-request.ts'

/** A trailing `?` sends the same request through the routes. Both responses must be equal. */
let cluster: ClusterProcess
let n1: string

before(async () => {
  cluster = await ClusterProcess.start({ set: ['http.defaultTimeoutMs=3000'] })
  ;[n1 = ''] = cluster.urls
})

after(() => cluster?.stop())

/** Headers that vary between any two requests. A speculative read may ask one more replica. */
const ownHeaders = new Set(['date', 'request-id', 'x-replicas'])
/** Headers that vary between any two writes. */
const writtenHeaders = new Set([...ownHeaders, 'causal-context', 'etag'])

function seen({ status, headers, text }: Received, own: ReadonlySet<string>): unknown {
  const names = Object.keys(headers).sort()
  return { status, headers: names.map((name) => [name, own.has(name) || headers[name]]), text }
}

async function sameRead(path: string, sent: Sent = {}): Promise<Received> {
  const plain = await send(n1, 'GET', path, sent)
  const usual = await send(n1, 'GET', `${path}?`, sent)
  assert.deepEqual(seen(plain, ownHeaders), seen(usual, ownHeaders), path)
  return plain
}

/** Writes one key through the fast path and one through the route. */
async function sameWrite(path: string, sent: Sent): Promise<Received> {
  const plain = await send(n1, 'PUT', `${path}1`, sent)
  const usual = await send(n1, 'PUT', `${path}2?`, sent)
  assert.deepEqual(seen(plain, writtenHeaders), seen(usual, writtenHeaders), path)
  const [first, second] = [await send(n1, 'GET', `${path}1`), await send(n1, 'GET', `${path}2`)]
  const own = new Set([...writtenHeaders, 'last-modified'])
  assert.deepEqual(seen(first, own), seen(second, own), path)
  return plain
}

const meta = { 'X-Meta-b': 'two', 'X-Meta-A': 'one' }
const tooManyMeta = Object.fromEntries(Array.from({ length: 33 }, (_, i) => [`X-Meta-${i}`, 'x']))
const statusOfWrites: readonly (readonly [status: number, sent: Sent])[] = [
  [204, { body: 'x' }],
  [204, { body: '' }],
  [204, {}],
  [204, { body: 'x'.repeat(5000), headers: { 'Content-Type': 'text/plain' } }],
  [204, { body: 'é', headers: { 'Content-Type': '', ...meta } }],
  [204, { body: 'x', headers: { 'Content-Type': 'no type', 'Request-Id': 'mine' } }],
  [204, { body: 'x', chunked: true }],
  [204, { body: 'x', headers: { 'If-None-Match': '*' } }],
  [400, { body: 'x', headers: { 'Content-Type': 'x'.repeat(300) } }],
  [400, { body: 'x', headers: tooManyMeta }],
  [400, { body: 'x', headers: { 'X-Meta-': 'x' } }],
  [400, { body: 'x', headers: { 'Causal-Context': 'made up' } }],
  [400, { body: 'x', headers: { 'Content-Encoding': 'gzip' } }],
  [403, { body: 'x', headers: { 'Sec-Fetch-Site': 'cross-site' } }],
  [412, { body: 'x', headers: { 'If-Match': '"none"' } }]
]

test('a write gets the same response on both paths', async () => {
  for (const [i, [status, sent]] of statusOfWrites.entries()) {
    const answer = await sameWrite(`/kv/plain/write-${i}-`, sent)
    assert.equal(answer.status, status, `${i}: ${describe(answer)}`)
  }
})

test('a read gets the same response on both paths', async () => {
  const put = (key: string, sent: Sent) => send(n1, 'PUT', `/kv/plain/${key}`, sent)
  await put('value', { body: 'a value', headers: { 'Content-Type': 'text/plain', ...meta } })
  await put('empty', { body: '' })
  await put('large', { body: Buffer.alloc(100_000, 'x') })
  for (const body of ['one', 'two']) await put('siblings', { body })
  await put('deleted', { body: 'x' })
  await send(n1, 'DELETE', '/kv/plain/deleted')

  const { headers } = await sameRead('/kv/plain/value')
  assert.deepEqual([headers['x-meta-a'], headers['x-meta-b']], ['one', 'two'])
  for (const key of ['empty', 'large'])
    assert.equal((await sameRead(`/kv/plain/${key}`)).status, 200)
  for (const key of ['deleted', 'none'])
    assert.equal((await sameRead(`/kv/plain/${key}`)).status, 404)
  const siblings = await sameRead('/kv/plain/siblings')
  assert.equal(siblings.status, 300)
  assert.equal(jsonOf<{ siblings: unknown[] }>(siblings).siblings.length, 2)

  const context = { 'Causal-Context': headers['causal-context'] ?? '' }
  assert.equal((await sameRead('/kv/plain/value', { headers: context })).status, 200)
  assert.equal((await sameRead('/kv/plain/empty', { headers: context })).status, 400)
  const etag = { 'If-None-Match': headers['etag'] ?? '' }
  assert.equal((await sameRead('/kv/plain/value', { headers: etag })).status, 304)
})

test('special characters in names mean the same on both paths', async () => {
  const names = [
    '.',
    '..',
    'a;b',
    'a:b',
    '@',
    '"',
    '$&',
    "'()*+,",
    '=',
    '[x]',
    '{x}',
    '\\',
    '^`|~',
    '%',
    '%2',
    '%2F',
    '%ff'
  ]
  const long = ['x'.repeat(1024), 'x'.repeat(1025), 'x'.repeat(9000)]
  for (const name of [...names, ...long]) {
    const plain = await send(n1, 'PUT', `/kv/plain/${name}`, { body: name })
    const usual = await send(n1, 'PUT', `/kv/plain/${name}?`, { body: name })
    assert.deepEqual(seen(plain, writtenHeaders), seen(usual, writtenHeaders), name)
    if (plain.status !== 204) continue
    // Two blind writes to the same key are siblings.
    assert.equal((await sameRead(`/kv/plain/${name}`)).status, 300, name)
  }
  for (const path of ['/kv/plain/', '/kv//x', '/kv/plain/a/b', '/kv/plain/é']) await sameRead(path)
})

test('a write that times out is applied once, with the same response on both paths', async () => {
  await sendJson(n1, 'PUT', '/buckets/strict', { w: 'all' })
  const stopped = cluster.node(3)
  stopped.signal('SIGSTOP')
  try {
    const put = (path: string) => send(n1, 'PUT', path, { body: 'x' })
    const [plain, usual] = await Promise.all([put('/kv/strict/once1'), put('/kv/strict/once2?')])
    assert.equal(plain.status, 504, describe(plain))
    assert.deepEqual(seen(plain, ownHeaders), seen(usual, ownHeaders))
    const held = await send(n1, 'GET', '/kv/strict/once1')
    assert.equal(held.status, 200, describe(held))
  } finally {
    stopped.signal('SIGCONT')
  }
})
