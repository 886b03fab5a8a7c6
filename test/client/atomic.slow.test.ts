import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { AnnealClient } from '../../client/index.ts'
import { sendProblem, startFakeNode } from '../cli/fake-node.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { LossyProxy } from './lossy-proxy.ts'

const cluster = await ClusterProcess.start({ nodes: 1 })
after(() => cluster.stop())
const client = new AnnealClient({ nodes: cluster.urls })

async function bucketWith(name: string, values: Record<string, number>) {
  const bucket = client.consistentBucket<number>(name)
  for (const [key, value] of Object.entries(values)) await bucket.put(key, value)
  return bucket
}

test('an atomic write applies the last write of each key, or names the check that has failed', async () => {
  const bucket = await bucketWith('checked', { a: 1, b: 2 })
  const a = await bucket.get('a')
  assert.ok(a)
  const write = bucket.atomic().check(a, a, { key: 'c', etag: null })
  write.put('a', 0).put('a', 5).delete('b').put('c', 3, { ttlSeconds: 5000 })
  assert.deepEqual(await write.commit(), { ok: true })
  assert.equal(await bucket.get('b'), null)
  assert.notEqual((await bucket.get('c'))?.expires, null)

  const fresh = await bucket.get('a')
  assert.ok(fresh)
  for (const checks of [[a], [a, fresh], [fresh, a], [{ key: 'a', etag: null }]]) {
    const result = await bucket
      .atomic()
      .check(...checks)
      .put('a', 9)
      .commit()
    assert.deepEqual(result, { ok: false, key: 'a' })
  }
  // @ts-expect-error: null does not name its key.
  assert.throws(() => bucket.atomic().check(null), /etag: null/)
  await assert.rejects(bucket.atomic().put('a', 9).put('b', Number.NaN).commit(), {
    code: 'invalid_value'
  })
  assert.equal((await bucket.get('a'))?.value, 5)
})

test('a transaction sees its own writes, and starts again if a key that it has read changes', async () => {
  const bucket = await bucketWith('restarted', { a: 1, b: 1 })
  const seen: unknown[] = []
  const ended = await bucket.transaction(async (tx) => {
    await tx.get('a')
    if (seen.length === 0) await bucket.put('a', 2)
    tx.put('copy', (await tx.get('a'))?.value ?? 0)
    tx.delete('b')
    seen.push((await tx.getMany(['copy', 'b'])).map((entry) => entry?.value))
    return tx
  })
  assert.deepEqual(seen, [
    [1, undefined],
    [2, undefined]
  ])
  assert.deepEqual([(await bucket.get('copy'))?.value, await bucket.get('b')], [2, null])
  assert.throws(() => ended.put('a', 3), /has ended/)
})

test('a function that throws writes nothing, and its error is passed on only after a snapshot', async () => {
  const bucket = await bucketWith('thrown', { a: 1 })
  const failing = bucket.transaction(async (tx) => {
    const a = await tx.get('a')
    if (a?.value === 1) await bucket.put('a', 2)
    tx.put('b', 1)
    throw new Error(`saw ${a?.value}`)
  })
  await assert.rejects(failing, /saw 2/)
  assert.equal(await bucket.get('b'), null)
})

test('only a transaction that writes nothing may have more than 16 keys', async () => {
  const keys = Array.from({ length: 40 }, (_, index) => `${index}`)
  const bucket = await bucketWith('wide', Object.fromEntries(keys.slice(2).map((key) => [key, 1])))
  const changes = ['0', '39']
  const total = await bucket.transaction(async (tx) => {
    const entries = await tx.getMany(keys)
    const changed = changes.pop()
    if (changed !== undefined) await bucket.increment(changed)
    return entries.reduce((sum, entry) => sum + (entry?.value ?? 0), 0)
  })
  assert.equal(total, 40)
  const writing = bucket.transaction(async (tx) => tx.put('0', (await tx.getMany(keys)).length))
  await assert.rejects(writing, { code: 'bad_parameter', message: /40 keys .* at most 16/ })
})

test('a transaction that keeps losing ends with a conflict', async () => {
  const bucket = await bucketWith('losing', { a: 1 })
  const losing = bucket.transaction((tx) => tx.get('a').then(() => bucket.increment('a')), {
    retryForMs: 0
  })
  await assert.rejects(losing, { code: 'conflict', mayBeApplied: false })
})

test('a commit takes effect once if its answer is lost or its request is late', async (t) => {
  const proxy = await LossyProxy.start(cluster.node(1).url)
  t.after(() => proxy.close())
  const bucket = new AnnealClient({ nodes: [proxy.url] }).consistentBucket<number>('lossy')
  for (const fault of ['lose', 'delay'] as const) {
    proxy.next['POST'] = fault
    await bucket.transaction(async (tx) => tx.put(fault, ((await tx.get(fault))?.value ?? 0) + 1))
    assert.equal((await bucket.get(fault))?.value, 1)
    await bucket.delete(fault)
    await proxy.deliverDelayed()
    assert.equal(await bucket.get(fault), null)
  }
})

test('a commit is made again with a new id after a conflict or a refusal', async (t) => {
  const failures = [
    [409, 'conflict'],
    [503, 'not_ready']
  ] as [number, string][]
  const node = await startFakeNode(t, ({ method }, response) => {
    const failure = method === 'POST' && failures.shift()
    if (failure) return sendProblem(response, ...failure)
    response.end(
      JSON.stringify({ committed: true, type: 'consistent', ttl: null, r: null, w: null })
    )
  })
  const bucket = new AnnealClient({ nodes: [node.url] }).consistentBucket('any')
  assert.deepEqual(await bucket.atomic().delete('a').commit(), { ok: true })
  const posts = node.requests.filter(({ method }) => method === 'POST')
  assert.equal(new Set(posts.map(({ headers }) => headers['idempotency-key'])).size, 3)
})

test('a check takes the result of a get that has found nothing', async () => {
  const bucket = await bucketWith('absent', {})
  const claim = bucket
    .atomic()
    .check('a', await bucket.get('a'))
    .put('a', 1)
  assert.deepEqual(await claim.commit(), { ok: true })
  assert.deepEqual(await claim.commit(), { ok: false, key: 'a' })
  const unchanged = bucket.atomic().check('a', await bucket.get('a'))
  assert.deepEqual(await unchanged.commit(), { ok: true })
})

test('getMany returns the entries of get, also for repeated keys and for more than 16', async () => {
  const bucket = await bucketWith('many', { 1: 1, 18: 18 })
  const keys = ['18', ...Array.from({ length: 20 }, (_, index) => `${index}`)]
  await assert.rejects(bucket.getMany(keys), /20 keys are too many for one snapshot/)
  assert.deepEqual(
    await bucket.getMany(keys, { snapshot: false }),
    await Promise.all(keys.map((key) => bucket.get(key)))
  )
  assert.deepEqual(await bucket.getMany([]), [])
})

test('a transaction that only reads ends although its keys change during every run', async () => {
  const bucket = await bucketWith('report', { pointer: 0, 0: 10, 1: 11 })
  let runs = 0
  const report = bucket.transaction(async (tx) => {
    runs++
    const pointer = (await tx.get('pointer'))?.value ?? 0
    const target = await tx.get(`${pointer % 2}`)
    await bucket.increment('pointer')
    throw new Error(`saw ${pointer} and ${target?.value}`)
  })
  await assert.rejects(report, /saw 2 and 10/)
  assert.equal(runs, 3)
})

test('getMany checks its reads if the snapshot meets a conflict', async (t) => {
  let revision = 0
  const node = await startFakeNode(t, ({ method, body, url }, response) => {
    if (String(body).includes('gets')) return sendProblem(response, 409, 'conflict')
    if (method === 'POST' && revision === 1)
      return sendProblem(response, 412, 'precondition_failed')
    if (!url.startsWith('/kv')) return response.end('{"committed":true,"type":"consistent"}')
    return response.writeHead(200, { 'x-revision': ++revision, etag: '"e"' }).end(`${revision}`)
  })
  const bucket = new AnnealClient({ nodes: [node.url] }).consistentBucket('old')
  assert.equal((await bucket.getMany(['a']))[0]?.value, 2)
})
