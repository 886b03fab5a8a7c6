import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { expectProblem } from '../../support/expect-problem.ts'
import { describe, jsonOf, send } from '../../support/http-request.ts'

const properties = { r: 'available', w: 'available' }
let cluster: ClusterProcess
const call = (method, path, options?) => send(cluster.node(3).url, method, path, options)
const json = (body) => ({
  body: JSON.stringify(body),
  headers: { 'Content-Type': 'application/json' }
})
const marked = async () =>
  Number(/^anneal_minority_answers_total\S* (\d+)/m.exec((await call('GET', '/metrics')).text)[1])

before(async () => {
  cluster = await ClusterProcess.start()
  assert.equal((await call('PUT', '/buckets/b', json(properties))).status, 200)
})

after(() => cluster?.stop())

test('an answer of a majority has no mark', async () => {
  const answers = [await call('PUT', '/kv/b/k', { body: 'a' }), await call('GET', '/kv/b')]
  assert.deepEqual(
    answers.map(({ headers }) => headers['x-minority']),
    [undefined, undefined]
  )
  assert.deepEqual(jsonOf(answers[1]), { keys: ['k'], cursor: null })
  assert.equal(await marked(), 0)
})

test('each answer of a minority has the header, and counts once', async () => {
  for (const number of [1, 2]) await cluster.node(number).end('SIGKILL')
  const calls = [
    [204, 'PUT', '/kv/b/k', { body: 'b' }],
    [300, 'GET', '/kv/b/k'],
    [404, 'GET', '/kv/b/missing'],
    [412, 'PUT', '/kv/b/k', { body: 'c', headers: { 'If-Match': '"0"' } }],
    [204, 'PUT', '/kv/other/k?w=available', { body: 'x'.repeat(100_000) }],
    [200, 'GET', '/kv/other/k?r=available'],
    [204, 'DELETE', '/kv/other/k?w=available'],
    [200, 'GET', '/kv/b'],
    [200, 'GET', '/kv/b?values=true'],
    [200, 'PUT', '/buckets/b', json(properties)]
  ]
  for (const [status, ...request] of calls) {
    const answer = await call(...request)
    assert.deepEqual(
      [answer.status, answer.headers['x-minority']],
      [status, 'true'],
      describe(answer)
    )
  }
  assert.equal(await marked(), calls.length)
  expectProblem(await call('GET', '/kv/other/k'), 503, 'quorum_unavailable')
})

test('a page and each result of a batch have the mark as a field', async () => {
  for (const path of ['/kv/b', '/kv/b?details=true'])
    assert.equal(jsonOf(await call('GET', path)).minority, true, path)
  const earlier = await marked()
  const ops = [
    { op: 'get', bucket: 'b', key: 'k' },
    { op: 'put', bucket: 'b', key: 'new', value: 'YQ==' },
    { op: 'get', bucket: 'b', key: 'new' },
    { op: 'delete', bucket: 'b', key: 'new' },
    { op: 'get', bucket: 'other', key: 'k' }
  ]
  const { results } = jsonOf(await call('POST', '/kv/batch', json({ ops })))
  assert.deepEqual(
    results.map(({ status, minority }) => `${status} ${minority}`),
    ['300 true', '204 true', '200 true', '204 true', '503 undefined']
  )
  assert.equal(await marked(), earlier + 4)
})
