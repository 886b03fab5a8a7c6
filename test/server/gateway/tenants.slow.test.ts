import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { rootToken } from '../../processes/harness/root-token.ts'
import { jsonOf } from '../../support/http-request.ts'
import { ask, createToken } from '../http/auth/secured-cluster.ts'
import { redisClient } from '../redis/redis-client.ts'

const cluster = await ClusterProcess.start({ nodes: 1, servesRedis: true, needsTokens: true })
after(() => cluster.stop())
const node = cluster.node(1)

const statusOf = async (token: string, line: string, json?: unknown) =>
  (await ask(node, token, line, json)).status
const quotaOf = async (bucket: string) =>
  jsonOf(await ask(node, rootToken, `GET /buckets/${bucket}`))['maxKeys']

test('a tenant cannot lift its quota by a change, a reset or a drop', async () => {
  const tenant = await createToken(node, 'shop', { role: 'admin', buckets: ['shop'] })
  await ask(node, rootToken, 'PUT /buckets/shop', { maxKeys: 5 })
  assert.equal(await statusOf(tenant, 'PATCH /buckets/shop', { maxKeys: 6 }), 403)
  assert.equal(await statusOf(tenant, 'PATCH /buckets/shop', { maxKeys: null }), 403)
  assert.equal(await statusOf(tenant, 'PUT /buckets/shop', { ttl: 60, maxKeys: 5 }), 200)
  assert.equal(await statusOf(tenant, 'PUT /buckets/shop', { type: 'lww' }), 200)
  assert.equal(await quotaOf('shop'), 5)
  assert.equal(await statusOf(tenant, 'DELETE /buckets/shop'), 204)
  assert.equal(await quotaOf('shop'), 5)
  assert.equal(await statusOf(rootToken, 'DELETE /buckets/shop'), 204)
  assert.equal(await quotaOf('shop'), undefined)
})

test('a PUT of the properties keeps a quota that it does not name', async () => {
  await ask(node, rootToken, 'PUT /buckets/kept', { maxKeys: 5, ttl: 60 })
  const properties = jsonOf(await ask(node, rootToken, 'PUT /buckets/kept', { type: 'lww' }))
  assert.partialDeepStrictEqual(properties, { type: 'lww', ttl: 60, maxKeys: 5 })
})

test('a tenant with a quota starts no new bucket, and keeps those that it has', async (t) => {
  const buckets = ['team-*', 'redis-*', 'named']
  const tenant = await createToken(node, 'team', { role: 'admin', buckets })
  assert.equal(await statusOf(tenant, 'PUT /kv/team-old/a', 1), 204)
  await ask(node, rootToken, 'PUT /buckets/team-main', { maxKeys: 5 })
  for (const bucket of ['team-main', 'team-old', 'named'])
    assert.equal(await statusOf(tenant, `PUT /kv/${bucket}/b`, 1), 204, bucket)

  assert.equal(await statusOf(tenant, 'PUT /kv/team-new/a', 1), 403)
  assert.equal(await statusOf(tenant, 'DELETE /kv/team-new/a'), 403)
  assert.equal(await statusOf(tenant, 'DELETE /buckets/team-new'), 403)
  assert.equal(await statusOf(tenant, 'PUT /buckets/team-new', { type: 'lww' }), 403)
  const ops = [{ op: 'set', bucket: 'team-new', key: 'a', siblings: [{ value: '' }] }]
  const batch = await ask(node, tenant, 'POST /kv/batch', { ops })
  assert.equal(jsonOf<{ results: { status: number }[] }>(batch).results[0]?.status, 403)
  const send = await redisClient(t, node, tenant)
  assert.match((await send('SET k v')).join(), /cannot start the new bucket/)
  assert.match((await send('FLUSHDB')).join(), /cannot start the new bucket/)
  assert.equal(await statusOf(tenant, 'GET /kv/team-new/a'), 404)

  await ask(node, rootToken, 'PUT /buckets/team-new', { maxKeys: 5 })
  assert.equal(await statusOf(tenant, 'PUT /kv/team-new/a', 1), 204)
})

test('the metrics show how full a bucket is, and the status hides that from other tenants', async () => {
  for (const key of ['a', 'b']) await ask(node, rootToken, `PUT /kv/secret/${key}`, 1)
  await ask(node, rootToken, 'PUT /buckets/secret', { maxKeys: 2, maxBytes: 1000 })
  assert.equal((await ask(node, null, 'GET /metrics')).status, 401)
  const metrics = (await ask(node, rootToken, 'GET /metrics')).text
  assert.match(metrics, /^anneal_bucket_quota_used_ratio\{bucket="secret"\} 1$/m)
  const other = await createToken(node, 'other', { buckets: ['other'] })
  const statusFor = async (token: string) =>
    JSON.stringify(jsonOf(await ask(node, token, 'GET /admin/status')))
  await node.until('reports the bucket', async () =>
    /secret.*is full/.test(await statusFor(rootToken))
  )
  assert.doesNotMatch(await statusFor(other), /secret.*is full/)
})

test('a full database takes no copy by RENAME, and no value that a later command deletes', async (t) => {
  const send = await redisClient(t, node, rootToken)
  await send('SELECT 5', 'SET old v')
  await ask(node, rootToken, 'PATCH /buckets/redis-5', { maxKeys: 1 })
  assert.match((await send('RENAME old new')).join(), /^-OOM/)
  const script = "redis.call('SET', KEYS[1], 'v') return redis.call('DEL', KEYS[1])"
  await send('SET a v PXAT 1', 'MULTI', 'SET b v', 'DEL b', 'EXEC', ['EVAL', script, '1', 'c'])
  assert.deepEqual(await send('EXISTS new a b c'), await send('EXISTS absent'))
})

let tokens = 0
/** Creates a token that earns one request in a second. */
const slowToken = () =>
  createToken(node, `slow-${++tokens}`, { role: 'write', requestsPerSecond: 1 })

/** Returns the seconds for which a token must wait. */
async function debtOf(token: string): Promise<number> {
  const answer = await ask(node, token, 'GET /kv/work/absent')
  return answer.status === 429 ? Number(jsonOf(answer)['retryAfter']) : 0
}

test('large values, listings and the events of a watch count against a rate', async (t) => {
  const ops = Array.from({ length: 500 }, (_, i) => ({
    op: 'put',
    bucket: 'work',
    key: `k${i}`,
    value: ''
  }))
  await ask(node, rootToken, 'POST /kv/batch', { ops })
  const deletes = ops.map(({ key }) => ({ op: 'delete', bucket: 'deleted', key }))
  await ask(node, rootToken, 'POST /kv/batch', { ops: deletes })
  const large = 'x'.repeat(1_000_000)
  for (const [line, body, seconds] of [
    ['PUT /kv/large/k', large, 10],
    ['GET /kv/large/k', undefined, 10],
    ['GET /kv/deleted', undefined, 2],
    ['GET /kv/work?values=true', undefined, 400]
  ] as const) {
    const token = await slowToken()
    assert.ok((await statusOf(token, line, body)) < 300, line)
    assert.ok((await debtOf(token)) > seconds, line)
  }

  const watcher = await slowToken()
  const headers = { authorization: `Bearer ${watcher}` }
  const stream = await fetch(`${node.url}/watch/work`, { headers, signal: t.signal })
  await stream.body?.getReader().read()
  await node.until('has counted the events', async () => (await debtOf(watcher)) > 5)
})

test('every Redis command counts against a rate, and none that sets up a connection is refused', async (t) => {
  const missing = 'f'.repeat(40)
  for (const line of ['PING', 'COMMAND DOCS', 'CLIENT LIST', `SCRIPT EXISTS ${missing}`]) {
    const send = await redisClient(t, node, await slowToken())
    assert.match((await send(...Array(20).fill(line))).at(-1) ?? '', /rate limit/, line)
    assert.deepEqual(await send('SELECT 1', 'MULTI', 'DISCARD'), ['+OK', '+OK', '+OK'])
  }
  const send = await redisClient(t, node, await slowToken())
  const loads = Array.from({ length: 20 }, (_, i) => ['SCRIPT', 'LOAD', `return ${i}`])
  assert.match((await send('MULTI', ...loads)).at(-1) ?? '', /rate limit/)
})
