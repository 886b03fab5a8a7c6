import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { after, test } from 'node:test'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { expectProblem } from '../../support/expect-problem.ts'
import { jsonOf, send, sendJson } from '../../support/http-request.ts'
import { redisClient } from '../redis/redis-client.ts'

const cluster = await ClusterProcess.start({ partitions: 16, servesRedis: true })
after(() => cluster.stop())
const [url = ''] = cluster.urls
await sendJson(url, 'PUT', '/buckets/c', { type: 'consistent' })

function uuidAt(timeMs: number): string {
  const time = timeMs.toString(16).padStart(12, '0')
  return `${time.slice(0, 8)}-${time.slice(8)}-7${randomUUID().slice(15)}`
}

const keyAt = (timeMs = Date.now()) => ({ 'Idempotency-Key': uuidAt(timeMs) })

test('all requests with one key take effect once, and get the same response from any node', async () => {
  const writes = [
    ['POST', '/kv/c/n/increment?by=5&ttl=600'],
    ['POST', '/kv/c/n/touch?ttl=900'],
    ['PUT', '/kv/c/n?return=body'],
    ['DELETE', '/kv/c/n']
  ] as const
  for (const [method, path] of writes) {
    const request = { headers: keyAt(), ...(method === 'PUT' && { body: '1' }) }
    const answers = await Promise.all(cluster.urls.map((one) => send(one, method, path, request)))
    const later = await send(url, 'POST', '/kv/c/n/increment')
    answers.push(await send(url, method, path, request))
    const shown = answers.map(({ status, text, headers }) =>
      [status, text, headers['x-revision'], headers['x-expires']].join()
    )
    assert.match(shown[0] ?? '', /^20[04],/)
    assert.equal(new Set(shown).size, 1, shown.join('\n'))
    assert.equal((await send(url, 'GET', '/kv/c/n')).headers['etag'], later.headers['etag'])
  }
})

test('a failed condition stays failed, also on a key that has no row', async () => {
  const request = { headers: { ...keyAt(), 'If-Match': '*' }, body: 'late' }
  const first = await send(url, 'PUT', '/kv/c/absent', request)
  await send(url, 'PUT', '/kv/c/absent', { body: 'other' })
  for (const answer of [first, await send(url, 'PUT', '/kv/c/absent', request)]) {
    expectProblem(answer, 412, 'precondition_failed')
    assert.equal(jsonOf<{ receipt: unknown }>(answer).receipt, true)
  }
  assert.equal((await send(url, 'GET', '/kv/c/absent')).text, 'other')
})

test('a key that is used for another request is refused', async () => {
  const headers = keyAt()
  assert.equal((await send(url, 'PUT', '/kv/c/reused', { headers, body: '1' })).status, 204)
  const others = [
    send(url, 'PUT', '/kv/c/reused', { headers, body: '2' }),
    send(url, 'PUT', '/kv/c/reused?ttl=5', { headers, body: '1' }),
    send(url, 'POST', '/kv/c/reused/increment', { headers })
  ]
  for (const answer of await Promise.all(others))
    expectProblem(answer, 422, 'idempotency_key_reused')
  assert.equal((await send(url, 'GET', '/kv/c/reused')).text, '1')
})

test('a key with a wrong time is refused with a time that works', async () => {
  for (const errorMs of [-120_000, 120_000]) {
    const increment = (timeMs: number, node = url) =>
      send(node, 'POST', `/kv/c/${errorMs}/increment`, { headers: keyAt(timeMs) })
    for (const node of cluster.urls) {
      const { clusterTimeMs } = jsonOf<{ clusterTimeMs: unknown }>(
        await increment(Date.now() + errorMs, node)
      )
      assert.equal(typeof clusterTimeMs, 'number', node)
    }
    const refusal = await increment(Date.now() + errorMs)
    expectProblem(refusal, 409, 'idempotency_key_expired')
    assert.equal(
      (await increment(jsonOf<{ clusterTimeMs: number }>(refusal).clusterTimeMs)).text,
      '1'
    )
  }
})

test('a key is refused where it cannot be honoured, unless the request is a first attempt', async () => {
  const json = { ...keyAt(), 'Content-Type': 'application/json' }
  const refused = [
    send(url, 'PUT', '/kv/plain/k', { headers: keyAt(), body: 'v' }),
    send(url, 'DELETE', '/kv/plain/k', { headers: keyAt() }),
    send(url, 'DELETE', '/buckets/plain', { headers: keyAt() }),
    send(url, 'POST', '/kv/batch', { headers: json, body: '{"ops":[]}' })
  ]
  for (const answer of await Promise.all(refused))
    expectProblem(answer, 400, 'idempotency_unsupported')
  assert.equal((await send(url, 'GET', '/kv/plain/k')).status, 404)
  const headers = { ...keyAt(), Prefer: 'first-attempt' }
  assert.equal((await send(url, 'PUT', '/kv/plain/k', { headers, body: 'v' })).status, 204)
  for (const text of ['', 'abc', randomUUID()]) {
    const answer = await send(url, 'PUT', '/kv/c/k', {
      headers: { 'Idempotency-Key': text },
      body: 'v'
    })
    expectProblem(answer, 400, 'bad_parameter')
  }
})

test('a repeat gets its receipt although the bucket would now refuse the write', async () => {
  await sendJson(url, 'PUT', '/buckets/small', { type: 'consistent', ttl: 600 })
  const [added, touched] = [keyAt(), keyAt()]
  const increment = (headers: typeof added) =>
    send(url, 'POST', '/kv/small/n/increment', { headers })
  const touch = (headers: typeof added) => send(url, 'POST', '/kv/small/n/touch', { headers })
  assert.equal((await increment(added)).text, '1')
  assert.equal((await touch(touched)).status, 204)
  await sendJson(url, 'PUT', '/buckets/small', { type: 'consistent', ttl: null, maxBytes: 1 })
  assert.equal((await increment(added)).text, '1')
  assert.equal((await touch(touched)).status, 204)
  expectProblem(await increment(keyAt()), 507, 'quota_exceeded')
  expectProblem(await touch(keyAt()), 400, 'bad_parameter')
})

test('right after a drop, a key is refused with a time that works', async () => {
  await sendJson(url, 'PUT', '/buckets/dropped', { type: 'consistent' })
  const increment = (timeMs: number) =>
    send(url, 'POST', '/kv/dropped/n/increment', { headers: keyAt(timeMs) })
  const beforeMs = Date.now()
  await send(url, 'DELETE', '/buckets/dropped')
  await sendJson(url, 'PUT', '/buckets/dropped', { type: 'consistent' })
  const refusal = await increment(beforeMs)
  expectProblem(refusal, 409, 'idempotency_key_expired')
  assert.equal(
    (await increment(jsonOf<{ clusterTimeMs: number }>(refusal).clusterTimeMs)).text,
    '1'
  )
})

test('an operation of a batch can be repeated as a single request', async () => {
  const idempotencyKey = uuidAt(Date.now())
  const ops = [{ op: 'increment', bucket: 'c', key: 'batched', by: 3, idempotencyKey }]
  await sendJson(url, 'POST', '/kv/batch', { ops })
  const headers = { 'Idempotency-Key': `"${idempotencyKey}"` }
  assert.equal((await send(url, 'POST', '/kv/c/batched/increment?by=3', { headers })).text, '3')
})

test('Redis commands take effect once while their proposer is frozen, and then killed', async (t) => {
  const redis = await redisClient(t, cluster.node(1))
  const keys = Array.from({ length: 30 }, (_, i) => `k${i}`)
  const incrementAll = () =>
    redis(
      ...keys.map((key, i) =>
        i % 2 ? `INCR ${key}` : ['EVAL', "return redis.call('INCR', KEYS[1])", '1', key]
      )
    )
  const expectAll = async (replies: Promise<string[]>, count: number) =>
    assert.deepEqual(
      await replies,
      keys.map(() => `:${count}`)
    )
  await expectAll(incrementAll(), 1)
  const sick = cluster.node(3)
  await sick.freeze()
  await expectAll(incrementAll(), 2)
  // The node wakes up with the first attempts in its sockets.
  sick.signal('SIGCONT')
  await cluster.settled()
  await expectAll(incrementAll(), 3)
  await sick.freeze()
  const held = incrementAll()
  await sick.end('SIGKILL')
  await expectAll(held, 4)
})
