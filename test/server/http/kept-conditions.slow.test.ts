import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { AnnealClient } from '../../../client/index.ts'
import { run } from '../../cli/fake-terminal.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'

const cluster = await ClusterProcess.start()
after(() => cluster.stop())
const { url } = cluster.node(1)
const client = new AnnealClient({ nodes: [url], ringAware: false })
for (const type of ['lww', 'consistent'] as const) await client.setBucket(type, { type })

test('a delete with a context spares a later value in an lww bucket', async () => {
  const { context } = await client.put('lww', 'k', 'old')
  const later = await client.put('lww', 'k', 'new')
  await assert.rejects(client.delete('lww', 'k', { context }), { code: 'precondition_failed' })
  assert.equal(
    (await client.batch([{ op: 'delete', bucket: 'lww', key: 'k', context }]))[0].status,
    412
  )
  assert.equal((await run(['delete', 'lww', 'k', '--context', context, '--node', url])).exitCode, 1)
  assert.equal((await client.get('lww', 'k')).text(), 'new')
  for (const _ of ['first', 'repeat']) await client.delete('lww', 'k', { context: later.context })
  assert.equal((await client.get('lww', 'k')).kind, 'missing')
})

test('an update is refused in an lww bucket, also for a new key', async () => {
  for (const options of [{}, { bucketType: 'lww' }] as const)
    await assert.rejects(
      client.update('lww', 'new', () => '1', options),
      { code: 'wrong_type', message: /could undo/ }
    )
  assert.equal((await client.get('lww', 'new')).kind, 'missing')
})

test('every write with a context is refused in a consistent bucket', async () => {
  const { etag } = await client.put('consistent', 'k', '1')
  for (const call of ['PUT ', 'DELETE ', 'POST /increment', 'POST /touch?ttl=9']) {
    const [method, path] = call.split(' ')
    const response = await fetch(`${url}/kv/consistent/k${path}`, {
      method,
      headers: { 'causal-context': 'forged' }
    })
    assert.partialDeepStrictEqual(await response.json(), {
      status: 400,
      code: 'bad_context',
      applied: false
    })
  }
  assert.equal((await client.get('consistent', 'k')).etag, etag)
})

test('an edit keeps metadata that is not UTF-8, byte for byte', async () => {
  for (const bucket of ['siblings', 'consistent']) {
    await fetch(`${url}/kv/${bucket}/latin`, {
      method: 'PUT',
      body: '1',
      headers: { 'x-meta-city': 'Zürich' }
    })
    await client.update(bucket, 'latin', () => '2')
    assert.equal((await run(['put', bucket, 'latin', '3', '--node', url])).exitCode, 0)
    assert.equal((await fetch(`${url}/kv/${bucket}/latin`)).headers.get('x-meta-city'), 'Zürich')
  }
})

test('keepMeta needs the ETag of a consistent key, and too much metadata of siblings is refused', async () => {
  for (const ifMatch of [undefined, '*'])
    await assert.rejects(client.put('consistent', 'k', '2', { keepMeta: true, ifMatch }), {
      code: 'bad_parameter'
    })
  for (const name of ['a', 'b'])
    await client.put('siblings', 'much', name, { meta: { [name]: 'x'.repeat(1500) } })
  await assert.rejects(
    client.update('siblings', 'much', () => 'ab'),
    { message: /X-Meta/ }
  )
})

test('a put of a collection that Redis could not read is refused, and an import of it is not', async () => {
  const [key, contentType] = ['hash', 'application/vnd.anneal.hash+json']
  for (const value of ['[["a",4]]', '[]', '[["a",{"base64":"!"}]]', '{']) {
    await assert.rejects(client.put('consistent', key, value, { contentType }), {
      code: 'bad_body'
    })
    const [set] = await client.batch([
      { op: 'set', bucket: 'consistent', key, siblings: [{ value, contentType }] }
    ])
    assert.equal(set.outcome, 'written')
  }
  const atomic = client
    .consistentBucket('consistent')
    .atomic()
    .put(key, [['a', 4]], { contentType })
  await assert.rejects(atomic.commit(), { code: 'bad_body' })
})

test('with w=1, an edit and a delete with a context need no majority for their read', async () => {
  const carts = client.siblingsBucket('carts', { resolve: (values) => values[0] })
  await carts.put('k', 1, { ttlSeconds: 5000, w: 'all' })
  const replacing = await carts.get('k')
  const { context } = await client.put('lww', 'cut', 'v', { w: 'all' })
  for (const node of cluster.others(cluster.node(1))) await node.end('SIGTERM')
  await carts.put('k', 2, { replacing, w: 1 })
  assert.equal(await carts.update('k', (old) => old + 1, { r: 1, w: 1 }), 3)
  assert.equal((await carts.get('k', { r: 1 })).expires, replacing.expires)
  await client.delete('lww', 'cut', { context, w: 1 })
})
