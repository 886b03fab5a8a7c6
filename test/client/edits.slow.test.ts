import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { AnnealClient, type EditOptions } from '../../client/index.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'

const cluster = await ClusterProcess.start({ nodes: 1 })
after(() => cluster.stop())
const client = new AnnealClient({ nodes: cluster.urls })
const drafts = client.consistentBucket<number>('drafts', { ttlSeconds: 900 })
await drafts.ready()

const send = (method: string, path: string, body: object) =>
  fetch(`${cluster.urls[0]}${path}`, {
    method,
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body)
  })

/** A batch has the expiry in milliseconds. */
async function stateOf(key: string, bucket = 'drafts') {
  const [read] = await client.batch([{ op: 'get', bucket, key }])
  const meta = Object.fromEntries(read?.meta ?? [])
  return { text: read?.text?.(), expires: read?.expires, contentType: read?.contentType, meta }
}

async function draft(key: string) {
  const options = { ttlSeconds: 5000, contentType: 'text/x-draft', meta: { owner: 'Adá' } }
  await client.put('drafts', key, '1', options)
  return stateOf(key)
}

const edits: Record<string, (key: string, named: EditOptions) => Promise<unknown>> = {
  update: (key, named) => client.update('drafts', key, () => '2', named),
  'update of a handle': (key, named) => drafts.update(key, () => 2, named),
  transaction: (key, named) =>
    drafts.transaction(async (tx) => {
      await tx.get(key)
      tx.put(key, 2, named)
    }),
  'atomic write': async (key, named) =>
    drafts
      .atomic()
      .check(key, await drafts.get(key))
      .put(key, 2, named)
      .commit()
}

for (const [key, edit] of Object.entries(edits)) {
  test(`the ${key} keeps what it does not name`, async () => {
    const before = { ...(await draft(key)), text: '2' }
    await edit(key, {})
    assert.deepEqual(await stateOf(key), before)
    await edit(key, { contentType: 'text/plain' })
    assert.deepEqual(await stateOf(key), { ...before, contentType: 'text/plain' })
    await edit(key, { ttlSeconds: 0 })
    await edit(key, {})
    const lasting = { ...before, contentType: 'text/plain', expires: null }
    assert.deepEqual(await stateOf(key), lasting)
    await edit(key, { meta: new Map([['editor', 'Bób']]) })
    assert.deepEqual(await stateOf(key), { ...lasting, meta: { editor: 'Bób' } })
    await edit(key, { meta: {} })
    assert.deepEqual(await stateOf(key), { ...lasting, meta: {} })
  })
}

test('a transaction gives the time to live of its handle to the keys that are new, or that it has not read', async () => {
  const [kept] = [await draft('a'), await draft('unread')]
  await drafts.transaction(async (tx) => {
    await tx.getMany(['a', 'new'])
    for (const key of ['a', 'new', 'unread']) tx.put(key, 1)
  })
  assert.deepEqual(await stateOf('a'), kept)
  for (const key of ['new', 'unread']) {
    const leftMs = Date.parse((await stateOf(key)).expires ?? '') - Date.now()
    assert.ok(leftMs > 800_000 && leftMs <= 901_000, `${key} has ${leftMs} ms`)
  }
})

test('an update of siblings keeps the metadata of them all', async () => {
  await client.put('carts', 'k', 'a', { meta: { a: '1' } })
  await client.put('carts', 'k', 'b', { meta: { b: '2' } })
  await client.update('carts', 'k', () => 'ab')
  assert.deepEqual((await stateOf('k', 'carts')).meta, { a: '1', b: '2' })
})

test('an atomic put with keepTtl is refused unless it names the ETag of its key', async () => {
  const before = await draft('unchecked')
  for (const check of [{}, { ifMatch: '*' }]) {
    const put = { op: 'put', key: 'unchecked', value: btoa('2'), keepTtl: true, ...check }
    assert.equal((await send('POST', '/atomic/drafts', { ops: [put] })).status, 400)
  }
  assert.deepEqual(await stateOf('unchecked'), before)
})

test('a PUT of a bucket keeps the properties that it does not name, and null removes one', async () => {
  const properties = { type: 'consistent', ttl: 1800, r: 1, w: 'all', maxKeys: 5 } as const
  await client.setBucket('sessions', properties)
  assert.ok((await send('PUT', '/buckets/sessions', { type: 'consistent' })).ok)
  assert.partialDeepStrictEqual(await client.bucket('sessions'), properties)
  assert.ok((await send('PUT', '/buckets/sessions', { ttl: null })).ok)
  assert.partialDeepStrictEqual(await client.bucket('sessions'), { ...properties, ttl: null })
})
