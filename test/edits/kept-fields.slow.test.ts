import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { AnnealClient, hasCode, type StandardSchema } from '../../client/index.ts'
import { runScript, skip } from '../client/run-python.ts'
import { ClusterProcess } from '../processes/harness/cluster-process.ts'

const cluster = await ClusterProcess.start({ nodes: 1 })
after(() => cluster.stop())
const client = new AnnealClient({ nodes: cluster.urls })
await client.setBucket('orders', { type: 'consistent' })
const invalid = { code: 'invalid_value' }

const schemaOf = (convert): StandardSchema<object> => ({
  '~standard': { validate: (json) => ({ value: convert(json) }) }
})
/** Strips every field whose name begins with `new`, and every item `new`, at any depth. */
const strip = (json) =>
  JSON.parse(
    JSON.stringify(json, (name, part) => {
      if (name.startsWith('new')) return undefined
      return Array.isArray(part) ? part.filter((item) => item !== 'new') : part
    })
  )

async function textOf(key: string, bucket = 'orders') {
  const read = await client.get(bucket, key)
  return read.kind === 'value' ? read.text() : read.kind
}

/** The stored JSON, the value that an update returns, and the JSON that is then stored, or null for a refusal. */
const cases = [
  ['{"a":1,"new":2}', { a: 2 }, '{"a":2,"new":2}'],
  ['{"a":{"b":1,"new":[2]}}', { a: { b: 2 } }, '{"a":{"b":2,"new":[2]}}'],
  ['{"a":{"new":1},"b":2}', { b: 2 }, '{"b":2}'],
  ['{"a":1,"b":2,"new":3}', { a: 1 }, '{"a":1,"new":3}'],
  ['{"new":1}', { new: 2 }, '{"new":2}'],
  ['{"newId":1234567890123456789}', { a: 1 }, '{"a":1,"newId":1234567890123456789}'],
  ['[{"a":1,"new":1}]', [{ a: 0 }, { a: 1 }], '[{"a":0},{"a":1,"new":1}]'],
  ['[{"a":1,"new":1},{"a":2,"new":2}]', [{ a: 2 }], '[{"a":2,"new":2}]'],
  ['[{"a":1,"new":1},{"a":1,"new":2}]', [{ a: 1 }, { a: 1 }], '[{"a":1,"new":1},{"a":1,"new":2}]'],
  ['[{"a":1},{"a":2,"new":2}]', [{ a: 3 }, { a: 2 }], '[{"a":3},{"a":2,"new":2}]'],
  ['[{"a":1,"new":1}]', [{ a: 2 }], null],
  ['[{"a":1,"new":1},{"a":1,"new":2}]', [{ a: 1 }], null],
  ['[{"a":1,"new":1},{"a":1,"new":1}]', [{ a: 1 }], '[{"a":1,"new":1}]'],
  ['{"a":1,"b":["x","new"]}', { a: 2, b: ['x'] }, '{"a":2,"b":["x","new"]}'],
  ['{"b":["x","new"]}', { b: ['x', 'y'] }, null],
  ['{"a":{"i":1,"new":1},"b":{"i":2,"new":2}}', { a: { i: 2 }, b: { i: 1 } }, null],
  ['{"a":[{"i":1,"new":1}],"b":[]}', { a: [], b: [{ i: 1 }] }, null],
  [
    '{"a":{"i":1,"new":1},"b":{"i":2,"new":2}}',
    { a: { i: 2 }, b: { i: 2 } },
    '{"a":{"i":2,"new":1},"b":{"i":2,"new":2}}'
  ]
] as const

test('an edit keeps the fields that the schema strips, or is refused', async () => {
  const orders = client.consistentBucket('orders', { schema: schemaOf(strip) })
  for (const [stored, next, expected] of cases) {
    await client.put('orders', 'k', stored)
    const updating = orders.update('k', () => next)
    await (expected === null ? assert.rejects(updating, invalid) : updating)
    assert.equal(await textOf('k'), expected ?? stored)
  }
})

test('a schema that keeps unknown fields keeps their large integers', async () => {
  await client.put('orders', 'k', '{"n": 1, "id": 9007199254740993}')
  const orders = client.consistentBucket('orders', { schema: schemaOf((json) => json) })
  await orders.update('k', (old) => ({ ...old, n: 2 }))
  assert.equal(await textOf('k'), '{"n":2,"id":9007199254740993}')
})

test('an integer that the schema rounds cannot move to another field', async () => {
  await client.put('orders', 'k', '{"a":9007199254740993}')
  const rounded = (json) =>
    Object.fromEntries(Object.entries(json).map(([name, id]) => [name, Number(id)]))
  const orders = client.consistentBucket('orders', { schema: schemaOf(rounded) })
  await assert.rejects(
    orders.update('k', (old) => ({ b: Object(old).a })),
    invalid
  )
})

test('an edit in Python keeps the fields that parse strips, or is refused', { skip }, () => {
  runScript('kept_fields.py', cluster.urls[0], JSON.stringify(cases))
})

test('an edit of siblings keeps the stripped fields of them all', async () => {
  await client.put('carts', 'k', '{"lines":[{"a":1,"new":1}],"newA":1}')
  await client.put('carts', 'k', '{"lines":[{"a":2,"new":2}],"newB":2}')
  const resolve = (values) => ({ lines: values.flatMap(({ lines }) => lines) })
  await client
    .siblingsBucket('carts', { schema: schemaOf(strip), resolve })
    .update('k', (old) => old)
  const lines = '[{"a":1,"new":1},{"a":2,"new":2}]'
  assert.equal(await textOf('k', 'carts'), `{"lines":${lines},"newA":1,"newB":2}`)
})

test('an edit is refused if a stripped field would undo it, and stores what the schema has added', async () => {
  const renaming = schemaOf(({ old, name, size = 1 }) => ({ name: old ?? name, size }))
  const orders = client.consistentBucket('orders', { schema: renaming })
  await client.put('orders', 'k', '{"old":"Ada"}')
  await assert.rejects(
    orders.update('k', (old) => ({ ...old, name: 'Bob' })),
    invalid
  )
  await orders.update('k', (old) => old)
  assert.equal(await textOf('k'), '{"name":"Ada","size":1,"old":"Ada"}')
})

test('a schema that sorts an array does not make an edit remove the wrong item', async () => {
  const orders = client.consistentBucket('orders', { schema: schemaOf((list) => list.toSorted()) })
  await client.put('orders', 'k', '["b","a"]')
  await orders.update('k', () => ['a'])
  assert.equal(await textOf('k'), '["a"]')
})

test('an edit writes untouched numbers as they were stored', async () => {
  const rest = '"rate":0.12345678901234567890,"lines":[{"price":10.0,"count":1}],"__proto__":1E3'
  await client.put('orders', 'k', `{"paid":false,${rest}}`)
  await client.consistentBucket('orders').update('k', (order) => {
    order.lines[0].count = 2
    return { ...order, paid: true }
  })
  assert.equal(await textOf('k'), `{"paid":true,${rest.replace('"count":1', '"count":2')}}`)
})

test('a handle returns an integer exactly, or fails', async () => {
  const orders = client.consistentBucket('orders')
  await client.put('orders', 'k', '{"id":-1234567890123456789,"paid":false}')
  await assert.rejects(orders.get('k'), invalid)
  await assert.rejects(async () => (await client.get('orders', 'k')).json(), invalid)
  const asText = client.consistentBucket('orders', {
    schema: schemaOf(({ id, paid }) => ({ id: String(id), paid }))
  })
  const paid = await asText.update('k', (order) => ({ ...order, paid: true }))
  assert.deepEqual(paid, { id: '-1234567890123456789', paid: true })
  assert.equal(await textOf('k'), '{"id":-1234567890123456789,"paid":true}')
  const ownNumbers = [2 ** 60, 1e21, 0.1 + 0.2, '1234567890123456789']
  await orders.put('k', ownNumbers)
  assert.deepEqual((await orders.get('k'))?.value, ownNumbers)
  await orders.put('k', Number.MAX_SAFE_INTEGER - 1)
  assert.equal(await orders.increment('k'), Number.MAX_SAFE_INTEGER)
  await assert.rejects(orders.increment('k'), {
    ...invalid,
    mayBeApplied: true,
    message: /now 9007199254740992/
  })
})

test('a handle refuses JSON that is not UTF-8, and a conditional put replaces it', async () => {
  const orders = client.consistentBucket('orders')
  const { etag } = await client.put('orders', 'k', Buffer.from('{"city":"Zürich"}', 'latin1'))
  await assert.rejects(
    orders.update('k', (old) => old),
    invalid
  )
  await orders.put('k', {}, { ifMatch: `"${etag}"` })
  await assert.rejects(orders.put('k', [], { ifMatch: etag }), {
    code: 'precondition_failed',
    status: 412
  })
  assert.equal(await textOf('k'), '{}')
})

test('a watch and a mirror do not hide an invalid value', async () => {
  const flags = client.consistentBucket('flags')
  await flags.ready()
  await client.put('flags', 'k', 'not JSON')
  await assert.rejects(flags.watch().next(), invalid)
  await assert.rejects(flags.mirror().next(), invalid)
})

test('a block does not run without its lock, and its end tells of a lost one', async () => {
  const locks = client.consistentBucket('locks')
  const work = async (inside: () => Promise<unknown>) => {
    await using _lock = await locks.lock('k', { ttlSeconds: 600, holder: 'Ada' })
    await inside()
  }
  await work(() =>
    assert.rejects(
      work(assert.fail),
      (error) => hasCode(error, 'lock_held') && /Ada/.test(error.message)
    )
  )
  await assert.rejects(
    work(() => client.delete('locks', 'k')),
    { code: 'lock_lost' }
  )
  await using released = await locks.lock('k', { ttlSeconds: 600 })
  assert.equal(await released.release(), true)
})
