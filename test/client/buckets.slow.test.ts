import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { AnnealClient, type StandardSchema } from '../../client/index.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { rootToken } from '../processes/harness/root-token.ts'
import { createToken } from '../server/http/auth/secured-cluster.ts'

const cluster = await ClusterProcess.start({ nodes: 1, needsTokens: true })
after(() => cluster.stop())
const connect = (token = rootToken) => new AnnealClient({ nodes: cluster.urls, token })
const client = connect()

const union = (values: readonly string[][]) => [...new Set(values.flat())].sort()

test('a handle gives its bucket the type, so a key takes any number of puts', async () => {
  const handles = [
    client.consistentBucket<object>('first-consistent'),
    client.lwwBucket<object>('first-lww'),
    client.siblingsBucket<object>('first-siblings', { resolve: (values) => values.at(-1) ?? {} })
  ]
  for (const handle of handles) {
    for (let n = 1; n <= 70; n++) await handle.put('key', { n })
    assert.deepEqual((await handle.get('key'))?.value, { n: 70 })
    assert.equal((await client.bucket(handle.name)).type, handle.type)
    await handle.delete('key')
    assert.equal(await handle.get('key'), null)
  }
})

test('a consistent handle creates once, and loses no concurrent update', async () => {
  const handles = [client, connect()].map((each) => each.consistentBucket<number>('numbers'))
  const created = await Promise.all(handles.map((handle) => handle.create('n', 0)))
  assert.deepEqual(created.sort(), [false, true])
  const updates = [...handles, ...handles].map((handle) => handle.update('n', (n = -1) => n + 1))
  assert.deepEqual((await Promise.all(updates)).sort(), [1, 2, 3, 4])
  assert.equal(await handles[0]?.increment('n', { by: 10 }), 14)
})

test('a siblings handle merges what it has not seen, and replaces what it has', async () => {
  const tags = client.siblingsBucket<string[]>('tags', { resolve: union })
  await tags.put('tea', ['green'])
  await tags.put('tea', ['hot'])
  const seen = await tags.get('tea')
  assert.deepEqual(seen?.value, ['green', 'hot'])
  await tags.put('tea', ['green', 'iced'], { replacing: seen })
  await tags.put('tea', ['green', 'sweet'], { replacing: seen })
  assert.deepEqual((await tags.get('tea'))?.value, ['green', 'iced', 'sweet'])
  assert.deepEqual(await tags.update('tea', (all = []) => all.slice(1)), ['iced', 'sweet'])
  assert.equal((await client.get('tags', 'tea')).kind, 'value')
})

test('an update keeps the expiry and the content type', async () => {
  for (const type of ['consistent', 'lww', 'siblings'] as const) {
    const bucket = `kept-${type}`
    await client.setBucket(bucket, { type, ttl: 50 })
    for (const ttlSeconds of [5000, 0]) {
      const key = `key-${ttlSeconds}`
      await client.put(bucket, key, '1', { ttlSeconds, contentType: 'text/x-own' })
      const versionOf = async () => (await client.key(bucket, key)).replicas[0]?.versions[0]
      const before = await versionOf()
      await client.update(bucket, key, () => '2')
      assert.equal((await versionOf())?.expires, before?.expires, `${type} ${ttlSeconds}`)
      assert.partialDeepStrictEqual(await client.get(bucket, key), { contentType: 'text/x-own' })
    }
  }
  const sessions = client.consistentBucket<number>('expiring', { ttlSeconds: 5000 })
  await sessions.update('new', () => 1)
  assert.notEqual((await sessions.get('new'))?.expires, null)
})

test('a schema checks what is written and what is read', async () => {
  const schema: StandardSchema<string> = {
    '~standard': {
      validate: async (value) =>
        typeof value === 'string' ? { value } : { issues: [{ message: 'expected a string' }] }
    }
  }
  const names = client.lwwBucket('names', { schema })
  const invalid = { code: 'invalid_value', message: /"k" in bucket "names" .*expected a string/ }
  // @ts-expect-error: the schema gives the handle its type.
  await assert.rejects(names.put('k', 1), invalid)
  assert.equal(await names.get('k'), null)
  await client.put('names', 'k', '1')
  await assert.rejects(names.get('k'), invalid)
  await client.put('names', 'k', 'no JSON')
  await assert.rejects(names.get('k'), { code: 'invalid_value' })
})

test('a handle lists and watches typed values, and has only the methods of its type', async () => {
  const visits = client.crdtBucket<{ count: number }>('visits')
  for (const key of ['b', 'a']) await visits.patch(key, [{ op: 'increment', path: '/count' }])
  const listed: string[] = []
  for await (const { key, value } of visits.list()) listed.push(`${key} ${value.count}`)
  assert.deepEqual(listed, ['a 1', 'b 1'])
  for await (const change of visits.watch({ prefix: 'b' })) {
    assert.partialDeepStrictEqual(change, { type: 'put', key: 'b', value: { count: 1 } })
    break
  }
  assert.deepEqual(['put' in visits, 'update' in client.lwwBucket('any')], [false, false])
})

test('a token without the role admin uses a bucket of the right type, and is told of a wrong one', async () => {
  const writer = connect(await createToken(cluster.node(1), 'writer', { role: 'write' }))
  const orders = writer.lwwBucket<number>('orders')
  await assert.rejects(orders.put('k', 1), {
    code: 'wrong_type',
    message: /anneal bucket orders --type lww/
  })
  await client.setBucket('orders', { type: 'lww' })
  await orders.put('k', 1)
})
