import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { expectProblem } from '../../support/expect-problem.ts'
import { jsonOf, send, sendJson } from '../../support/http-request.ts'

test('documents over HTTP', async (t) => {
  const cluster = await ClusterProcess.start({ partitions: 32 })
  t.after(() => cluster.stop())
  const [url = ''] = cluster.urls
  const patch = (...ops: object[]) => sendJson(url, 'PATCH', '/kv/d/k', { ops })
  await sendJson(url, 'PUT', '/buckets/d', { type: 'crdt' })

  const patched = await patch(
    { op: 'increment', path: '/__proto__/a~1b', by: 2 },
    ...[10, 'b', 9].map((value) => ({ op: 'add', path: '/s', value }))
  )
  const json = '{"__proto__":{"a/b":2},"s":[9,10,"b"]}'
  assert.deepEqual([patched.status, patched.text], [200, json])
  const headers = { 'If-None-Match': patched.headers['etag'] ?? '' }
  assert.equal((await send(url, 'GET', '/kv/d/k', { headers })).status, 304)

  expectProblem(await patch({ op: 'set', path: '/s', value: 1 }), 409, 'wrong_type')
  expectProblem(await send(url, 'PUT', '/kv/d/k', { body: '{}' }), 409, 'wrong_type')
  for (const hostile of [
    { op: 'increment', path: '/n', by: 2 ** 53 },
    { op: 'increment', path: '/__proto__/a~1b', by: 2 ** 53 - 1 },
    { op: 'set', path: '/n', value: [2 ** 60] },
    { op: 'delete', path: '/a'.repeat(33) },
    { op: 'delete', path: '' }
  ]) {
    expectProblem(await patch(hostile), 400, 'bad_body')
  }
  assert.equal((await send(url, 'GET', '/kv/d/k')).text, json)

  const ops = [{ op: 'patch', bucket: 'd', key: 'k', ops: [{ op: 'delete', path: '/__proto__' }] }]
  const batch = await sendJson(url, 'POST', '/kv/batch', { ops })
  const [result] = jsonOf<{ results: { value: string }[] }>(batch).results
  assert.equal(atob(result?.value ?? ''), '{"s":[9,10,"b"]}')
  assert.equal((await send(url, 'DELETE', '/kv/d/k')).status, 204)
  assert.equal((await send(url, 'GET', '/kv/d/k')).status, 404)
})
