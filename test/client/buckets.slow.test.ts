import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { AnnealClient, deleteKey, type StandardSchema, unchanged } from '../../client/index.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'
import { rootToken } from '../processes/harness/root-token.ts'
import { createToken } from '../server/http/auth/secured-cluster.ts'
import { LossyProxy } from './lossy-proxy.ts'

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
  for (const type of ['consistent', 'siblings'] as const) {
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
  await names.ready()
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

test('a handle gives its bucket the type again after another client has dropped it', async () => {
  const consistent = client.consistentBucket<number>('dropped-consistent')
  const lww = client.lwwBucket<number>('dropped-lww')
  const crdt = client.crdtBucket('dropped-crdt')
  const writes = [
    [consistent, () => consistent.put('k', 1)],
    [consistent, () => consistent.create('k', 1)],
    [consistent, () => consistent.update('k', () => 1)],
    [consistent, () => consistent.increment('k')],
    [consistent, () => consistent.delete('k')],
    [lww, () => lww.put('k', 1)],
    // The calls of one tick travel in a batch.
    [lww, () => Promise.all([lww.put('a', 1), lww.put('b', 1)])],
    [crdt, () => crdt.patch('k', [{ op: 'increment', path: '/n' }])]
  ] as const
  for (const [handle, write] of writes) {
    await handle.ready()
    await connect().dropBucket(handle.name)
    await write()
    assert.equal((await client.bucket(handle.name)).type, handle.type, String(write))
  }
})

test('a handle writes nothing to a bucket that has got keys of another type', async () => {
  const stock = client.consistentBucket<number>('retyped')
  await stock.ready()
  await connect().lwwBucket('retyped').put('tea', 5)
  const takeOne = () => stock.update('tea', (left = 0) => left - 1)
  await assert.rejects(takeOne, { code: 'bucket_not_empty' })
  assert.equal((await connect().lwwBucket('retyped').get('tea'))?.value, 5)
})

test('the first call of a handle survives the loss of its node', async (t) => {
  const proxy = await LossyProxy.start(cluster.node(1).url)
  t.after(() => proxy.close())
  proxy.next['PATCH'] = 'lose'
  const nodes = [proxy.url, ...cluster.urls]
  const behindProxy = new AnnealClient({ nodes, token: rootToken, ringAware: false })
  assert.equal(await behindProxy.consistentBucket<number>('first-call').increment('k'), 1)
})

test('an update keeps an expiry although the key is deleted between its read and its write', async () => {
  const tags = client.siblingsBucket<string[]>('vanishing', { resolve: union })
  await tags.put('tea', ['green'], { ttlSeconds: 5000 })
  await tags.update('tea', async (held = []) => {
    await tags.delete('tea')
    return [...held, 'hot']
  })
  assert.match(String((await tags.get('tea'))?.expires), /^\d{4}-/)
})

test('a delete that names an entry spares a later write', async () => {
  const tags = client.siblingsBucket<string[]>('spared-siblings', { resolve: union })
  await tags.put('tea', ['green'])
  const seen = await tags.get('tea')
  await tags.put('tea', ['hot'], { replacing: seen })
  await tags.delete('tea', { replacing: seen })
  assert.deepEqual((await tags.get('tea'))?.value, ['hot'])

  const numbers = client.consistentBucket<number>('spared-consistent')
  await numbers.put('n', 1)
  const ifMatch = (await numbers.get('n'))?.etag
  await numbers.put('n', 2)
  await assert.rejects(numbers.delete('n', { ifMatch }), { code: 'precondition_failed' })
})

test('a key takes any number of puts that replace the same entry, and loses none', async () => {
  const tags = client.siblingsBucket<string[]>('same-entry', { resolve: union })
  await tags.put('tea', ['replaced'])
  const replacing = await tags.get('tea')
  const written = Array.from({ length: 70 }, (_, number) => `tag ${number}`)
  for (const tag of written) await tags.put('tea', [tag], { replacing })
  assert.deepEqual((await tags.get('tea'))?.value, written.sort())
})

test('a handle refuses a value that would not be read back as it was written', async () => {
  const anything = client.lwwBucket('not-read-back')
  for (const value of [new Set([1]), { inner: new Map([[1, 2]]) }, [Number.NaN], Infinity])
    await assert.rejects(anything.put('k', value), { code: 'invalid_value' })

  const handleWith = (transform: (value: number) => number) =>
    client.lwwBucket<number>('not-read-back', {
      schema: { '~standard': { validate: (value) => ({ value: transform(Number(value)) }) } }
    })
  await assert.rejects(handleWith((cents) => cents / 100).put('k', 5), { code: 'invalid_value' })
  assert.equal(await anything.get('k'), null)
  await handleWith(Math.round).put('k', 1.5)
  assert.equal((await handleWith(Math.round).get('k'))?.value, 2)
})

test('an update can leave a key unchanged, or delete the value that it has seen', async () => {
  const numbers = client.consistentBucket<number>('no-value')
  assert.equal(await numbers.update('k', () => unchanged), undefined)
  await numbers.put('k', 1)
  const before = await numbers.get('k')
  assert.equal(await numbers.update('k', () => unchanged), 1)
  assert.deepEqual(await numbers.getMany(['missing', 'k']), [null, before])
  const raced = numbers.update('k', async (n) => {
    if (n !== 1) return unchanged
    await numbers.put('k', 2)
    return deleteKey
  })
  assert.equal(await raced, 2)
  assert.equal(await numbers.update('k', () => deleteKey), undefined)
  assert.equal(await numbers.get('k'), null)
})

test('a listing skips invalid values, reports them, and still fills its limit', async () => {
  const mixed = client.lwwBucket('mixed')
  for (const key of 'bde') await mixed.put(key, 1)
  for (const key of 'acf') await client.put('mixed', key, 'no JSON')
  const ranges = [
    [{}, '!a b !c d e !f'],
    [{ limit: 2 }, '!a b !c d'],
    [{ limit: 3, reverse: true, start: 'c' }, '!f e d !c']
  ] as const
  for (const [range, expected] of ranges) {
    const seen: string[] = []
    const onInvalid = (key: string) => seen.push(`!${key}`)
    for await (const { key } of mixed.list({ ...range, onInvalid })) seen.push(key)
    assert.equal(seen.join(' '), expected)
  }
  await assert.rejects(mixed.list().next(), { code: 'invalid_value' })
})

test('disposing of a lock releases it', async () => {
  const locks = client.consistentBucket('disposed')
  const lock = await locks.lock('k', { ttlSeconds: 3600 })
  await lock?.[Symbol.asyncDispose]()
  assert.notEqual(await locks.lock('k', { ttlSeconds: 3600 }), null)
})

test('a schema that restores a Date lets a handle store it', async () => {
  const schema: StandardSchema<Date> = {
    '~standard': { validate: (value) => ({ value: new Date(String(value)) }) }
  }
  const dates = client.lwwBucket('dates', { schema })
  await dates.put('k', new Date(5))
  assert.deepEqual((await dates.get('k'))?.value, new Date(5))
  await assert.rejects(dates.put('k', new URL('http://a') as never), { code: 'invalid_value' })
})

test('a read neither sets nor replaces the type of a bucket', async () => {
  await client.setBucket('given', { type: 'lww' })
  for (const [name, type] of Object.entries({ given: 'lww', untouched: 'siblings' })) {
    const handle = connect().consistentBucket(name)
    const reads = [
      () => handle.get('k'),
      () => handle.getMany(['k']),
      () => handle.list().next(),
      () => handle.transaction((tx) => tx.get('k')),
      () => handle.atomic().check('k', null).commit(),
      async () => {
        for await (const state of handle.mirror()) return state
        return null
      }
    ]
    for (const read of reads) {
      if (name === 'given') await assert.rejects(read, { code: 'wrong_type' })
      else await read()
    }
    assert.equal((await client.bucket(name)).type, type)
  }
})

test('a watch outlasts the first write of its bucket, and an invalid value', async (t) => {
  const flags = client.consistentBucket<number>('watched')
  const invalid = Promise.withResolvers<string>()
  const changes = flags.watch({ onInvalid: invalid.resolve })
  t.after(() => changes.return())
  assert.equal((await changes.next()).value?.type, 'synced')
  await flags.ready()
  await client.put('watched', 'a', 'no JSON')
  const written = invalid.promise.then(() => flags.put('b', 1))
  for await (const change of changes) {
    if (change.type === 'synced') continue
    assert.partialDeepStrictEqual(change, { key: 'b', value: 1 })
    break
  }
  await written
  assert.equal(await invalid.promise, 'a')
})

test('a mirror follows changes and a drop, and reports the invalid values that it leaves out', async () => {
  const flags = client.consistentBucket<number>('mirrored')
  await flags.put('a', 1)
  const steps: [object, () => Promise<unknown>][] = [
    [{ a: 1 }, () => flags.put('b', 2)],
    [{ a: 1, b: 2 }, () => client.put('mirrored', 'a', 'no JSON')],
    [{ b: 2 }, () => client.dropBucket('mirrored')],
    [{}, () => flags.put('c', 3)]
  ]
  const invalid = new Set<string>()
  for await (const state of flags.mirror({ onInvalid: (key) => invalid.add(key) })) {
    if (state.has('c')) break
    if (isDeepStrictEqual(Object.fromEntries(state), steps[0]?.[0])) await steps.shift()?.[1]()
  }
  assert.deepEqual([steps, [...invalid]], [[], ['a']])
})

test('a handle notices another type that its new bucket gets later', async () => {
  const handle = connect().consistentBucket('typed-later')
  assert.equal(await handle.get('k'), null)
  await client.lwwBucket('typed-later').put('k', 1)
  await assert.rejects(handle.get('k'), { code: 'wrong_type' })
  await assert.rejects(handle.list().next(), { code: 'wrong_type' })
})

test('a delete that replaces nothing spares a later write', async () => {
  const handle = client.siblingsBucket<number>('spared', { resolve: (all) => Math.max(...all) })
  const replacing = await handle.get('k')
  await handle.put('k', 2)
  await handle.delete('k', { replacing })
  assert.equal((await handle.get('k'))?.value, 2)
})

test('a schema must restore each field of an instance, and a text keeps its byte order mark', async () => {
  const { prototype } = class Point {}
  const validate = (json: unknown) => ({
    value: Object.setPrototypeOf({ ...(json as object), y: 0 }, prototype)
  })
  const points = client.lwwBucket<object>('points', { schema: { '~standard': { validate } } })
  await points.put('k', Object.setPrototypeOf({ x: 1, y: 0 }, prototype))
  await assert.rejects(points.put('k', Object.setPrototypeOf({ x: 1, y: 2 }, prototype)), {
    code: 'invalid_value'
  })
  await client.put('points', 'text', '\ufeffx')
  const read = await client.get('points', 'text')
  assert.equal(read.kind === 'value' && read.text(), '\ufeffx')
})
