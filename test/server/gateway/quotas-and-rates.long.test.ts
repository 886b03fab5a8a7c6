import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { AnnealClient } from '../../../client/index.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { rootToken } from '../../processes/harness/root-token.ts'
import { runAnneal } from '../../processes/harness/run-anneal.ts'
import { jsonOf } from '../../support/http-request.ts'
import { ask, createToken } from '../http/auth/secured-cluster.ts'
import { redisClient } from '../redis/redis-client.ts'

const cluster = await ClusterProcess.start({ servesRedis: true, needsTokens: true })
after(() => cluster.stop())
const [n1, n2] = [cluster.node(1), cluster.node(2)]

const call = (line: string, json?: unknown) => ask(n2, rootToken, line, json)
const statusOf = async (line: string, json?: unknown) => (await call(line, json)).status
const gets = (count: number) => ({
  ops: Array.from({ length: count }, (_, i) => ({ op: 'get', bucket: 'rated', key: `k${i}` }))
})

test('a bucket at maxKeys refuses puts, and accepts them again after a delete', async () => {
  for (const key of ['a', 'b']) await call(`PUT /kv/few/${key}?w=3`, 1)
  assert.equal(jsonOf(await call('PUT /buckets/few', { maxKeys: 2 }))['maxKeys'], 2)
  const { status, code, stored } = jsonOf(await call('PUT /kv/few/c', 1))
  assert.deepEqual([status, code, stored], [507, 'quota_exceeded', false])
  const ops = [
    { op: 'put', bucket: 'few', key: 'c', value: '' },
    { op: 'set', bucket: 'few', key: 'd', siblings: [{ value: '' }] },
    { op: 'put', bucket: 'few', key: 'a', value: '' },
    { op: 'get', bucket: 'few', key: 'c' },
    { op: 'delete', bucket: 'few', key: 'b' }
  ]
  const { results } = jsonOf<{ results: { status: number }[] }>(
    await call('POST /kv/batch', { ops })
  )
  assert.deepEqual(
    results.map((one) => one.status),
    [507, 507, 507, 404, 204]
  )
  await n2.until('accepts a new key', async () => (await statusOf('PUT /kv/few/c', 1)) === 204)
  assert.equal(jsonOf(await call('PUT /buckets/few', { maxKeys: null }))['maxKeys'], undefined)
  const metrics = (await ask(n2, rootToken, 'GET /metrics')).text
  assert.match(metrics, /^anneal_bucket_keys\{bucket="few"\} [12]$/m)
  assert.match(metrics, /^anneal_bucket_requests_total\{bucket="few"\} \d+$/m)
  assert.match(metrics, /^anneal_token_request_bytes_total\{token="root"\} \d+$/m)
})

test('a document at maxBytes takes no patch', async () => {
  await call('PUT /buckets/docs', { type: 'crdt' })
  const set = { ops: ['/a', '/b'].map((path) => ({ op: 'set', path, value: 1 })) }
  assert.equal(await statusOf('PATCH /kv/docs/k?w=3', set), 200)
  await call('PATCH /buckets/docs', { maxBytes: 1 })
  assert.equal(await statusOf('PATCH /kv/docs/k', set), 507)
  assert.equal(await statusOf('PATCH /kv/docs/k', { ops: [{ op: 'delete', path: '/a' }] }), 507)
  await call('PATCH /buckets/docs', { maxBytes: 1_000_000 })
  assert.equal(await statusOf('PATCH /kv/docs/k', set), 200)
})

test('in a full database, only the Redis commands that read or delete work', async (t) => {
  const send = await redisClient(t, n2, rootToken)
  await send('HSET h a 1 b 2', 'SET s long', 'SET t 1')
  await call('PATCH /buckets/redis-0', { maxBytes: 1 })
  await n2.until('is full', async () => (await send('APPEND t 1')).join().startsWith('-OOM'))
  const script = ['EVAL', "return redis.call('SET', KEYS[1], 'x')", '1', 'new']
  const replies = await send(
    'SET new x',
    script,
    'HSET h c 3',
    'HDEL h a',
    'HLEN h',
    'APPEND s x',
    'SET s x',
    'EXPIRE s 100',
    'DEL s',
    'EXISTS new',
    ['EVAL', "return redis.call('DEL', KEYS[1])", '1', 'h']
  )
  assert.equal(
    replies.map((reply) => reply.split(' ')[0]).join(' '),
    '-OOM -OOM -OOM -OOM :2 -OOM -OOM -OOM :1 :0 :1'
  )
  assert.equal(await statusOf('PUT /kv/redis-0/new', 1), 507)
})

test('in a full database, a transaction on a key is judged as a whole', async (t) => {
  const send = await redisClient(t, n2, rootToken)
  await call('PATCH /buckets/redis-0', { maxBytes: null })
  await send('DEL whole', 'HSET whole field medium')
  await call('PATCH /buckets/redis-0', { maxBytes: 1 })
  await n2.until('is full', async () => (await send('APPEND t 1')).join().startsWith('-OOM'))
  // Each node is asked, because only one of them is the key's proposer.
  for (const node of [n1, n2, cluster.node(3)]) {
    const ask = await redisClient(t, node, rootToken)
    await node.until('is full', async () => (await ask('APPEND t 1')).join().startsWith('-OOM'))
    const replies = await ask('MULTI', 'DEL whole', 'HSET whole field short', 'EXEC')
    assert.match(replies.at(-1) ?? '', /^-OOM .*nothing was stored/)
    assert.match((await ask('HGET whole field')).join(), /medium/)
  }
})

test('a batch counts by its operations, over HTTP and for Redis, and other tokens go on', async (t) => {
  const token = await createToken(n1, 'slow', { role: 'admin', requestsPerSecond: 2 })
  assert.equal((await ask(n2, token, 'POST /admin/tokens', { name: 'child' })).status, 403)
  assert.equal((await ask(n1, token, 'POST /kv/batch', gets(500))).status, 200)
  const refused = await fetch(`${n1.url}/kv/rated/k`, {
    headers: { authorization: `Bearer ${token}` }
  })
  assert.equal(refused.status, 429)
  assert.ok(Number(refused.headers.get('retry-after')) > 100)
  const send = await redisClient(t, n1, token)
  assert.match(
    (await send('MULTI', 'SET k 1', 'EXEC')).join(),
    /^\+OK,\+QUEUED,-EXECABORT .*rate limit.*retry in/
  )
  assert.equal((await ask(n1, rootToken, 'GET /kv/rated/k')).status, 404)
  const client = new AnnealClient({ nodes: [n1.url], token, ringAware: false })
  await assert.rejects(client.put('rated', 'k', 'v'), { code: 'rate_limited', mayBeApplied: false })
})

test('a Redis transaction may be larger than the rate, and is paid for afterwards', async (t) => {
  const token = await createToken(n1, 'atomic', { role: 'write', requestsPerSecond: 2 })
  const send = await redisClient(t, n1, token)
  const replies = await send('MULTI', ...Array(300).fill('DEL absent'), 'EXEC')
  assert.doesNotMatch(replies.join(), /rate limit|EXECABORT/)
  assert.match((await send('GET absent')).join(), /^-NOTAPPLIED .*rate limit/)
})

test('a backup keeps the quotas, and restores a bucket that was above them', async () => {
  for (const key of ['a', 'b', 'c']) await call(`PUT /kv/saved/${key}?w=3`, 1)
  await call('PUT /buckets/saved', { maxKeys: 1, maxBytes: 2 })
  const backup = async (command: string, ...options: string[]) => {
    const args = ['backup', command, `${cluster.directory}/backups`, ...options, '--node', n2.url]
    const { exitCode, stderr } = await runAnneal(args, { env: { ANNEAL_TOKEN: rootToken } })
    assert.equal(exitCode, 0, stderr)
  }
  await backup('create')
  await call('DELETE /buckets/saved')
  await backup('restore', '--bucket', 'saved')
  assert.partialDeepStrictEqual(jsonOf(await call('GET /buckets/saved')), {
    maxKeys: 1,
    maxBytes: 2
  })
  for (const key of ['a', 'b', 'c']) assert.equal(await statusOf(`GET /kv/saved/${key}`), 200)
})
