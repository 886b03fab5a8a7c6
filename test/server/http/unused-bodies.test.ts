import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { describe, jsonOf, send, sendJson } from '../../support/http-request.ts'

let cluster: ClusterProcess
let url: string

before(async () => {
  cluster = await ClusterProcess.start({ nodes: 1 })
  url = cluster.node(1).url
  await sendJson(url, 'PUT', '/buckets/b', { type: 'consistent' })
  await sendJson(url, 'PUT', '/buckets/documents', { type: 'crdt' })
  await send(url, 'PUT', '/kv/b/b', { body: '100' })
})

after(() => cluster?.stop())

// Node.js would not frame the body of a GET or a DELETE without this header.
const inChunks = { chunked: true, headers: { 'Transfer-Encoding': 'chunked' } }

const bodies = ['{"by":-5}', `{"by":"${'5'.repeat(100_000)}"}`].flatMap((body) => [
  { body },
  { ...inChunks, body }
])

test('every route refuses a body or a field that it does not use, and has no effect', async () => {
  type Paths = Record<string, Record<string, { requestBody?: object }>>
  const { paths } = jsonOf<{ paths: Paths }>(await send(url, 'GET', '/openapi.json'))
  const hidden: Paths = { '/openapi.json': { get: {} }, '/livez': { get: {}, head: {} } }
  for (const [template, operations] of Object.entries({ ...paths, ...hidden })) {
    for (const [name, { requestBody }] of Object.entries(operations)) {
      const [method, path] = [name.toUpperCase(), template.replace(/{\w+}/g, 'b')]
      // Any bytes are a value.
      if (method === 'PUT' && path === '/kv/b/b') continue
      for (const sent of bodies) {
        const answer = await send(url, method, path, sent)
        const shown = `${method} ${path}: ${describe(answer)}`
        assert.equal(answer.status, 400, shown)
        if (method === 'HEAD') continue
        const reason = requestBody ? /by is not a field|only the fields/ : /takes no body/
        assert.match(answer.text, reason, shown)
      }
    }
  }
  assert.equal((await send(url, 'GET', '/kv/b/b')).text, '100')
})

test('an empty body or an empty object counts as no body, also if it is chunked', async () => {
  for (const sent of ['', '{}'].flatMap((body) => [{ body }, { ...inChunks, body }])) {
    for (const [method, path, status] of [
      ['GET', '/livez', 200],
      ['POST', '/kv/b/counter/increment', 200],
      ['DELETE', '/kv/b/counter', 204],
      ['POST', '/admin/repair/resume', 200]
    ] as const) {
      const answer = await send(url, method, path, sent)
      assert.equal(answer.status, status, `${method} ${path}: ${describe(answer)}`)
    }
  }
})

test('an operation of a batch refuses the fields of the other operations', async () => {
  const siblings = [{ value: 'MQ==' }]
  const ops = [
    ...[{ value: 'MQ==' }, { ttl: 5 }, { contentType: 'a/b' }, { siblings }, { ops: [] }].flatMap(
      (field) => ['get', 'delete'].map((op) => ({ op, ...field }))
    ),
    { op: 'put', value: 'MQ==', state: true },
    { op: 'delete', state: true },
    { op: 'set', siblings, copies: 2 }
  ].map((operation) => ({ ...operation, bucket: 'b', key: 'b' }))
  const answer = await sendJson(url, 'POST', '/kv/batch', { ops })
  const { results } = jsonOf<{ results: { code?: string }[] }>(answer)
  assert.deepEqual(
    results.map(({ code }) => code),
    ops.map(() => 'bad_body')
  )
  assert.equal((await send(url, 'GET', '/kv/b/b')).text, '100')
})

test('a patch refuses two different times to live', async () => {
  const patch = { ops: [{ op: 'increment', path: '/n' }], ttl: 5 }
  assert.equal((await sendJson(url, 'PATCH', '/kv/documents/k?ttl=500', patch)).status, 400)
  assert.equal((await send(url, 'GET', '/kv/documents/k')).status, 404)
})
