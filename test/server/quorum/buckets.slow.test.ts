import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { expectProblem } from '../../support/expect-problem.ts'
import {
  describe,
  jsonOf,
  type Received,
  send,
  sendJson,
  valuesOf,
  withContext
} from '../../support/http-request.ts'

let cluster: ClusterProcess
let urls: readonly string[]
let n1: string
let n2: string
let n3: string

before(async () => {
  cluster = await ClusterProcess.start()
  urls = cluster.urls
  ;[n1 = '', n2 = '', n3 = ''] = urls
})

after(() => cluster?.stop())

/** Sets the properties and waits for all nodes, since the response needs only a majority. */
async function setBucket(url: string, bucket: string, properties: object): Promise<Received> {
  const path = `/buckets/${encodeURIComponent(bucket)}`
  const answer = await sendJson(url, 'PUT', path, properties)
  assert.equal(answer.status, 200, describe(answer))
  for (const node of cluster.nodes) {
    // A GET adds the size after the properties.
    const isThere = async () =>
      (await send(node.url, 'GET', path)).text.startsWith(`${answer.text.slice(0, -1)},"keys":`)
    await node.until(`has the properties ${answer.text}`, isThere)
  }
  return answer
}

/** Polls until the key is gone on every node, and returns how long that took. */
async function untilGone(path: string): Promise<number> {
  const startedMs = performance.now()
  for (const node of cluster.nodes) {
    const isGone = async () => (await send(node.url, 'GET', path)).status === 404
    await node.until(`has let ${path} expire`, isGone)
  }
  return performance.now() - startedMs
}

test('properties set on one node are seen on all, listed, and dropped', async () => {
  for (const name of ['plain', 'with/slash and space', '__proto__', 'constructor', '🦕']) {
    const properties = { type: 'lww', ttl: 60, r: 'all', w: 3 }
    const shown = { bucket: name, type: 'lww', ttl: 60, r: 'all', w: 3 }
    const answer = await setBucket(n1, name, properties)
    assert.deepEqual(jsonOf(answer), shown)
    for (const url of urls) {
      const { buckets } = jsonOf<{ buckets: unknown[] }>(await send(url, 'GET', '/buckets'))
      assert.deepEqual(buckets, [{ ...shown, keys: 0, bytes: 0 }])
    }
    const path = `/buckets/${encodeURIComponent(name)}`
    assert.equal((await send(n2, 'DELETE', path)).status, 204)
    for (const node of cluster.nodes) {
      const isReset = async () =>
        (await send(node.url, 'GET', '/buckets')).text === '{"buckets":[]}'
      await node.until('has no properties left', isReset)
      const reset = jsonOf(await send(node.url, 'GET', path))
      const defaults = { type: 'siblings', ttl: null, r: null, w: null }
      assert.deepEqual(reset, { bucket: name, ...defaults, keys: 0, bytes: 0 })
    }
  }
  const never = await send(n3, 'DELETE', '/buckets/never-set')
  assert.equal(never.status, 204)
})

test('a PUT and a PATCH of properties change only the named ones', async () => {
  await setBucket(n1, 'whole', { type: 'lww', ttl: 60 })
  const second = await setBucket(n2, 'whole', { r: 1 })
  const expected = { bucket: 'whole', type: 'lww', ttl: 60, r: 1, w: null }
  assert.deepEqual(jsonOf(second), expected)
  const patched = await sendJson(n3, 'PATCH', '/buckets/whole', { ttl: 5 })
  assert.deepEqual(jsonOf(patched), { ...expected, ttl: 5 })
  await send(n1, 'DELETE', '/buckets/whole')
})

test('a bucket that a PUT leaves without properties is not listed any more', async () => {
  await setBucket(n1, 'emptied', { type: 'lww' })
  await setBucket(n2, 'emptied', { type: 'siblings', ttl: null })
  assert.equal((await send(n2, 'GET', '/buckets')).text, '{"buckets":[]}')
})

test('the response to a bucket GET is a valid PUT body', async () => {
  for (const properties of [{ type: 'lww' }, { ttl: 60, r: 'all', w: 1 }]) {
    const shown = jsonOf<object>(await setBucket(n1, 'kept', properties))
    const got = jsonOf<object>(await send(n1, 'GET', '/buckets/kept'))
    assert.deepEqual(jsonOf(await setBucket(n2, 'kept', got)), shown)
  }
  await send(n1, 'DELETE', '/buckets/kept')
})

test('invalid properties are refused with the field, its value and the allowed values', async () => {
  const cases: readonly (readonly [body: unknown, field: string, words: RegExp])[] = [
    [{ type: 'last' }, 'type', /type is "last".*siblings or lww or crdt/],
    [{ type: 'Consistent' }, 'type', /type is "Consistent".*or consistent/],
    [{ type: true }, 'type', /type is true/],
    [{ ttl: '60' }, 'ttl', /ttl is "60".*whole number/],
    [{ ttl: true }, 'ttl', /ttl is true/],
    [{ ttl: -1 }, 'ttl', /ttl is -1.*from 0/],
    [{ ttl: 1.5 }, 'ttl', /ttl is 1.5/],
    [{ ttl: '' }, 'ttl', /ttl is "".*or null/],
    [{ r: 0 }, 'r', /r is 0/],
    [{ r: 4 }, 'r', /r is 4.*1 to 3.*3 replicas/],
    [{ w: '4' }, 'w', /w is "4".*3 replicas/],
    [{ w: 'most' }, 'w', /w is "most".*quorum/],
    [{ w: ['all'] }, 'w', /w is a list/],
    [{ lww: true }, 'lww', /lww is not a field.*type, ttl, r, w/],
    [{ '': 1 }, '', /^"" is not a field/],
    [[], 'the body', /a list/],
    ['lww', 'the body', /"lww"/],
    [null, 'the body', /missing/]
  ]
  for (const [body, field, words] of cases) {
    const problem = expectProblem(await sendJson(n1, 'PUT', '/buckets/bad', body), 400, 'bad_body')
    assert.equal(problem['field'], field)
    assert.match(String(problem['detail']), words)
  }
  const json = { 'Content-Type': 'application/json' }
  for (const body of ['{"type":', '{type: "lww"}', 'x', '{"__proto__":{}}', '\u0000']) {
    const refused = await send(n1, 'PUT', '/buckets/bad', { headers: json, body })
    expectProblem(refused, 400, 'bad_body')
  }
  for (const type of ['text/plain', 'application/x-www-form-urlencoded', 'garbage']) {
    const body = '{"type":"lww"}'
    // A cross-site page can send this without a preflight. The browser adds its Origin.
    const foreign = { 'Content-Type': type, Origin: 'http://elsewhere.example' }
    const refused = await send(n1, 'PUT', '/buckets/bad', { headers: foreign, body })
    const problem = expectProblem(refused, 403, 'forbidden')
    assert.match(String(problem['detail']), /elsewhere\.example/)
    // Many clients send JSON with a form content type, or with none.
    if (type === 'garbage') continue
    const taken = await send(n1, 'PUT', '/buckets/typed', {
      headers: { 'Content-Type': type },
      body
    })
    assert.equal(taken.status, 200, describe(taken))
    await send(n1, 'DELETE', '/buckets/typed')
  }
  expectProblem(await send(n1, 'PUT', '/buckets/bad'), 400, 'bad_body')
  assert.equal((await send(n1, 'GET', '/buckets')).text, '{"buckets":[]}')
})

test('the sizes count each live key once, through deletes, expiry and a drop', async () => {
  const sizesOf = async (query = '') => {
    type Page = { buckets: { bucket: string; keys: number; bytes: number }[]; cursor?: string }
    const { buckets, cursor } = jsonOf<Page>(await send(n2, 'GET', `/buckets?${query}`))
    return { sizes: buckets.map(({ bucket, keys, bytes }) => `${bucket} ${keys} ${bytes}`), cursor }
  }
  for (const path of ['one/a', 'one/a', 'one/b', 'one/c', 'two/a'])
    await send(n1, 'PUT', `/kv/${path}?w=3`, { body: 'value' })
  await send(n1, 'DELETE', '/kv/one/b?w=3')
  const first = await sizesOf('limit=1')
  assert.deepEqual(first.sizes, ['one 2 15'])
  assert.deepEqual(await sizesOf(`cursor=${first.cursor}`), {
    sizes: ['two 1 5'],
    cursor: undefined
  })
  assert.match((await send(n3, 'GET', '/buckets/one')).text, /"keys":2,"bytes":15/)
  await send(n1, 'PUT', '/kv/brief/a?w=3&ttl=1', { body: 'value' })
  for (const name of ['one', 'two']) await send(n2, 'DELETE', `/buckets/${name}`)
  await cluster.node(2).until('counts no key', async () => (await sizesOf()).sizes.length === 0)
})

test('in an lww bucket the last write stays, blind or not, and a context never goes stale for good', async () => {
  await setBucket(n1, 'last', { type: 'lww' })
  const path = '/kv/last/key'
  const answers: Received[] = []
  for (let i = 0; i < 9; i++) {
    answers.push(await send(urls[i % 3] ?? '', 'PUT', path, { body: `${i}` }))
    const read = await send(urls[(i + 1) % 3] ?? '', 'GET', path)
    assert.deepEqual(valuesOf(read), [`${i}`], describe(read))
  }
  for (const answer of answers) {
    const read = await send(n2, 'GET', path, { headers: withContext(answer) })
    assert.equal(read.text, '8', describe(read))
  }
  await Promise.all(urls.map((url, index) => send(url, 'PUT', path, { body: `at once ${index}` })))
  const reads = await Promise.all(urls.map((url) => send(url, 'GET', `${path}?r=all`)))
  for (const read of reads) assert.equal(read.status, 200, describe(read))
  assert.equal(new Set(reads.map(({ text }) => text)).size, 1, 'all nodes have the same winner')
  await send(n3, 'DELETE', path)
  assert.equal((await send(n1, 'GET', path)).headers['x-deleted'], 'true')
})

test('a bucket with keys gets another type only after a drop', async () => {
  const path = '/kv/turning/key'
  await send(n1, 'PUT', path, { body: 'earlier' })
  for (const method of ['PUT', 'PATCH']) {
    const refused = await sendJson(n3, method, '/buckets/turning', { type: 'lww' })
    expectProblem(refused, 409, 'bucket_not_empty')
  }
  assert.equal((await send(n2, 'DELETE', '/buckets/turning')).status, 204)
  await setBucket(n3, 'turning', { type: 'lww' })
  for (const url of urls) assert.equal((await send(url, 'GET', `${path}?r=1`)).status, 404)
})

test('values expire after the TTL of the write or the bucket', async () => {
  await setBucket(n2, 'passing', { ttl: 1 })
  await Promise.all([
    send(n1, 'PUT', '/kv/passing/by-bucket', { body: 'x' }),
    send(n1, 'PUT', '/kv/passing/longer?ttl=3600', { body: 'stays' }),
    send(n2, 'PUT', '/kv/other/by-write?ttl=1', { body: 'x' }),
    send(n3, 'PUT', '/kv/other/for-good', { body: 'stays' })
  ])
  const waits = [untilGone('/kv/passing/by-bucket'), untilGone('/kv/other/by-write')]
  for (const tookMs of await Promise.all(waits)) assert.ok(tookMs < 20_000, `${tookMs} ms`)
  for (const path of ['/kv/passing/longer', '/kv/other/for-good']) {
    assert.equal((await send(n1, 'GET', path)).text, 'stays', path)
  }
  const gone = await send(n2, 'GET', '/kv/other/by-write')
  expectProblem(gone, 404, 'not_found')
  assert.deepEqual(jsonOf(await send(n3, 'GET', '/kv/other'))['keys'], ['for-good'])
  await send(n1, 'PUT', '/kv/other/by-write', { body: 'again', headers: withContext(gone) })
  assert.equal((await send(n3, 'GET', '/kv/other/by-write')).text, 'again')
})

test('a TTL of 0 means never, for a bucket and for a write that overrides the default', async () => {
  await setBucket(n1, 'brief', { ttl: 3600 })
  const json = { 'Content-Type': 'application/json' }
  const put = { op: 'put', bucket: 'brief', value: 'eA==' }
  for (const [i, url] of urls.entries()) {
    const never = await send(url, 'PUT', `/kv/brief/never-${i}?ttl=0`, { body: 'x' })
    assert.deepEqual([never.status, never.headers['x-expires']], [204, undefined])
    const back = await send(url, 'PUT', `/kv/brief/back-${i}?ttl=0&return=body`, { body: 'x' })
    assert.deepEqual([back.status, back.headers['x-expires']], [200, undefined])
    const ops = [
      { ...put, key: `batch-${i}`, ttl: 0 },
      { ...put, key: `usual-${i}` }
    ]
    const batch = await send(url, 'POST', '/kv/batch', {
      headers: json,
      body: JSON.stringify({ ops })
    })
    const [first, second] = jsonOf<{ results: { expires: string | null }[] }>(batch).results
    assert.equal(first?.expires, null)
    assert.notEqual(second?.expires, null)
    for (const key of [`never-${i}`, `back-${i}`, `batch-${i}`]) {
      const read = await send(n1, 'GET', `/kv/brief/${key}`)
      assert.deepEqual([read.status, read.headers['x-expires']], [200, undefined], key)
    }
  }
  const shown = { bucket: 'brief', type: 'siblings', ttl: null, r: null, w: null }
  assert.deepEqual(jsonOf(await setBucket(n2, 'brief', { ttl: 0 })), shown)
})

test('every answer about a value says when it expires, the same on every node', async () => {
  await setBucket(n1, 'dated', { ttl: 7200 })
  const headers = { 'Content-Type': 'application/json' }
  const ops = [{ op: 'get', bucket: 'dated', key: 'key' }]
  let context = {}
  for (const [query, seconds] of [
    ['', 7200],
    ['?ttl=3600', 3600]
  ] as const) {
    for (const url of urls) {
      const path = '/kv/dated/key'
      const fromMs = Math.floor(Date.now() / 1000) * 1000
      const written = await send(url, 'PUT', `${path}${query}`, { body: 'x', headers: context })
      context = withContext(written)
      const expires = String(written.headers['x-expires'])
      const inMs = Date.parse(expires) - fromMs
      assert.ok(inMs >= seconds * 1000 && inMs <= (seconds + 10) * 1000, expires)
      for (const other of urls) {
        for (const method of ['GET', 'HEAD']) {
          const read = await send(other, method, path)
          assert.deepEqual([read.status, read.headers['x-expires']], [200, expires])
          assert.equal(read.headers['etag'], written.headers['etag'])
        }
      }
      const batch = await send(url, 'POST', '/kv/batch', { headers, body: JSON.stringify({ ops }) })
      const [got] = jsonOf<{ results: { expires: string }[] }>(batch).results
      assert.equal(new Date(got?.expires ?? '').toUTCString(), expires)
    }
  }
})

test('each of several siblings says when it expires', async () => {
  const path = '/kv/several/key'
  const first = await send(n1, 'PUT', `${path}?ttl=3600`, { body: 'passing' })
  await send(n2, 'PUT', path, { body: 'staying' })
  const read = await send(n3, 'GET', path)
  assert.deepEqual([read.status, read.headers['x-expires']], [300, undefined])
  const { siblings } = jsonOf<{ siblings: { value: string; expires: string | null }[] }>(read)
  const dates = new Map(siblings.map(({ value, expires }) => [atob(value), expires]))
  assert.equal(dates.get('staying'), null)
  const passing = new Date(dates.get('passing') ?? '').toUTCString()
  assert.equal(passing, first.headers['x-expires'])
  const alone = await send(
    n3,
    'GET',
    `${path}?sibling=${first.headers['etag']?.replaceAll('"', '')}`
  )
  assert.equal(alone.headers['x-expires'], passing)
  const parts = await send(n3, 'GET', path, { headers: { Accept: 'multipart/mixed' } })
  assert.equal(parts.text.match(/X-Expires: [^\r]*/g)?.join(), `X-Expires: ${passing}`)
})

test('the quorums of a bucket apply if the request names none', async () => {
  await setBucket(n1, 'quorums', { r: 'all', w: 'all' })
  const written = await send(n1, 'PUT', '/kv/quorums/key', { body: 'x' })
  assert.equal(written.headers['x-replicas'], '3/3')
  const read = await send(n2, 'GET', '/kv/quorums/key')
  assert.equal(read.headers['x-replicas'], '3/3')
})
