import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import {
  AnnealClient,
  AnnealClientError,
  type ByteRange,
  type RangeOptions
} from '../../client/index.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'

let cluster: ClusterProcess
let clients: readonly AnnealClient[]

before(async () => {
  cluster = await ClusterProcess.start()
  clients = cluster.urls.map((url) => new AnnealClient({ nodes: [url], ringAware: false }))
})

after(() => cluster?.stop())

function clientOf(index: number): AnnealClient {
  return clients[index % clients.length] ?? assert.fail('there is no such node')
}

test('a write with the context of a read replaces the value that was read', async () => {
  for (const [i, text] of ['first', 'second', 'third'].entries()) {
    const { context } = await clientOf(i).get('profiles', 'ada')
    await clientOf(i + 1).put('profiles', 'ada', text, { context })
    const read = await clientOf(i + 2).get('profiles', 'ada')
    assert.ok(read.kind === 'value')
    assert.equal(Buffer.from(read.value).toString(), text)
  }
})

test('getRange returns a part of a value, and where that part lies', async () => {
  const client = clientOf(0)
  const { etag } = await client.put('ranges', 'k', '0123456789')
  const read = async (range: ByteRange, options: RangeOptions = {}) => {
    const part = await client.getRange('ranges', 'k', range, options)
    return part.kind === 'value'
      ? [Buffer.from(part.value).toString(), part.start, part.size]
      : part.kind
  }
  assert.deepEqual(await read({ start: 2, end: 5 }, { ifRange: etag }), ['234', 2, 10])
  assert.deepEqual(await read({ start: 7 }), ['789', 7, 10])
  assert.deepEqual(await read({ last: 2 }), ['89', 8, 10])
  assert.deepEqual(await read({ last: 2 }, { ifRange: 'other' }), ['0123456789', 0, 10])
  await assert.rejects(read({ start: 10 }), { code: 'range_not_satisfiable' })
  await assert.rejects(read({ start: 3, end: 3 }), /not a range/)
  await client.put('ranges', 'k', 'sibling')
  assert.equal(await read({ last: 2 }), 'siblings')
  assert.deepEqual(await read({ last: 2 }, { sibling: etag }), ['89', 8, 10])
})

test('non-ASCII metadata round-trips, with one value and with siblings', async () => {
  const meta = { place: 'Zürich', dinosaur: '🦕', plain: 'x' }
  await clientOf(0).put('metas', 'one', 'a', { meta, contentType: 'text/plain' })
  const one = await clientOf(1).get('metas', 'one')
  assert.ok(one.kind === 'value')
  assert.deepEqual(Object.fromEntries(one.meta), meta)
  const written = await clientOf(2).put('metas', 'one', 'b', { meta })
  const both = await clientOf(0).get('metas', 'one')
  assert.ok(both.kind === 'siblings')
  for (const sibling of both.siblings) assert.deepEqual(Object.fromEntries(sibling.meta), meta)
  const etags = both.siblings.map(({ etag }) => etag)
  assert.deepEqual(etags.sort(), [one.etag, written.etag].sort())
})

test('conditional increments on the ETag lose no update', async () => {
  await clientOf(0).put('counters', 'visits', '0')
  const countUp = async (i: number): Promise<void> => {
    for (;;) {
      const read = await clientOf(i).get('counters', 'visits')
      assert.ok(read.kind === 'value')
      const next = String(Number(Buffer.from(read.value)) + 1)
      try {
        await clientOf(i).put('counters', 'visits', next, { ifMatch: read.etag })
        return
      } catch (thrown) {
        assert.ok(thrown instanceof AnnealClientError)
        assert.equal(thrown.code, 'precondition_failed')
      }
    }
  }
  for (let i = 0; i < 9; i++) await countUp(i)
  const read = await clientOf(0).get('counters', 'visits')
  assert.ok(read.kind === 'value')
  assert.equal(Buffer.from(read.value).toString(), '9')
  await assert.rejects(clientOf(1).put('counters', 'visits', '0', { ifMatch: 'outdated' }), {
    code: 'precondition_failed'
  })
})

test('a claim needs a consistent bucket, also in a batch and among the calls of one tick', async () => {
  const client = clientOf(0)
  const claim = { ifNoneMatch: '*' }
  const outcomesIn = async (bucket: string) => {
    const calls = ['a', 'b'].map((key) => client.put(bucket, key, 'v', claim))
    const codes = await Promise.all(calls.map((call) => call.then(() => {}).catch((e) => e.code)))
    const [claimed, plain] = await client.batch([
      { op: 'put', bucket, key: 'c', value: 'v', ...claim },
      { op: 'put', bucket, key: 'd', value: 'v' }
    ])
    return [...codes, claimed?.code, plain?.code, (await client.list(bucket)).keys.join('')]
  }
  await client.setBucket('claims', { type: 'consistent' })
  assert.deepEqual(await outcomesIn('claims'), [...Array(4).fill(undefined), 'abcd'])
  assert.deepEqual(await outcomesIn('no-claims'), [...Array(3).fill('wrong_type'), undefined, 'd'])
})

test('a batch returns values and siblings', async () => {
  const bytes = Uint8Array.from({ length: 256 }, (_, byte) => byte)
  const ofBucket = { bucket: 'batches' }
  await clientOf(0).put('batches', 'two', 'a')
  const [one, two] = await clientOf(1).batch([
    { op: 'put', ...ofBucket, key: 'one', value: bytes, contentType: 'image/x' },
    { op: 'put', ...ofBucket, key: 'two', value: 'b' }
  ])
  const results = await clientOf(2).batch([
    { op: 'get', ...ofBucket, key: 'one' },
    { op: 'get', ...ofBucket, key: 'two' },
    { op: 'get', ...ofBucket, key: 'none' }
  ])
  assert.deepEqual(
    results.map(({ status }) => status),
    [200, 300, 404]
  )
  assert.deepEqual(results[0]?.value, bytes)
  assert.deepEqual([results[0]?.contentType, results[0]?.etag], ['image/x', one?.etag])
  const siblings = results[1]?.siblings ?? []
  assert.deepEqual(siblings.map(({ value }) => Buffer.from(value).toString()).sort(), ['a', 'b'])
  assert.ok(siblings.some(({ etag }) => etag === two?.etag))
})

test('setBucket changes only the named properties, and dropBucket removes keys and properties', async () => {
  const defaults = { type: 'siblings', ttl: null, r: null, w: null }
  assert.deepEqual(await clientOf(0).bucket('last'), defaults)
  const lww = { ...defaults, type: 'lww', w: 'all' } as const
  assert.deepEqual(await clientOf(0).setBucket('last', { type: 'lww', w: 'all' }), lww)
  assert.deepEqual(await clientOf(0).bucket('last'), lww)
  for (const text of ['a', 'b']) await clientOf(0).put('last', 'k', text)
  assert.equal((await clientOf(0).get('last', 'k')).kind, 'value')
  assert.deepEqual(await clientOf(0).setBucket('last', { ttl: 60 }), { ...lww, ttl: 60 })
  const retyped = clientOf(0).setBucket('last', { type: 'siblings' })
  await assert.rejects(retyped, { code: 'bucket_not_empty', status: 409 })
  await clientOf(0).dropBucket('last')
  assert.deepEqual(await clientOf(1).setBucket('last', {}), defaults)
  assert.notEqual((await clientOf(1).get('last', 'k')).kind, 'value')
})

test('the iterators yield a range in order, and values decode as text and JSON', async () => {
  const client = clientOf(0)
  for (const n of [1, 2, 3]) await client.put('orders', `ada/${n}`, JSON.stringify({ n }))
  const found: unknown[] = []
  for await (const key of client.keys('orders', { start: 'ada/2' })) found.push(key)
  for await (const { siblings } of client.items('orders', { reverse: true, limit: 2 }))
    found.push(siblings[0].json())
  assert.deepEqual(found, ['ada/2', 'ada/3', { n: 3 }, { n: 2 }])
  const read = await client.get('orders', 'ada/1')
  assert.equal(read.kind === 'value' && read.text(), '{"n":1}')
})
