/** Node.js runs TypeScript without checking it, so these mistakes reach the client. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { inspect } from 'node:util'
import { AnnealClient } from '../../client/index.ts'

const node = 'http://127.0.0.1:1'
const client = new AnnealClient({ nodes: [node] })

test('an argument that would be ignored is refused', async () => {
  const mistakes: [() => Promise<unknown>, RegExp][] = [
    [() => client.put('b', 'k', 'v', { ttl: 60 } as never), /ttlSeconds/],
    [() => client.update('b', 'k', () => 'v', { ttl: 60 } as never), /ttlSeconds/],
    [() => client.put('b', 'k', 'v', { ifNoneMatch: true } as never), /ETag or '\*'/],
    [() => client.put('b', 'k', 'v', { ifNoneMatch: 1 } as never), /ETag or '\*'/],
    [() => client.put('b', 'k', 'v', { ifNoneMatch: '' }), /ETag or '\*'/],
    [() => client.increment('b', 'k', 5 as never), /an object, not number/],
    [() => client.keys('b', 'ada/' as never).next(), /an object, not string/],
    [() => client.watch('b', 'ada/' as never).next(), /an object, not string/],
    [() => client.lock('b', 'k', undefined as never), /an object, not undefined/]
  ]
  for (const [mistake, message] of mistakes)
    await assert.rejects(mistake, { code: 'bad_parameter', sent: false, message })
})

test('an unknown option is refused by name', async () => {
  const unknown = { lifetime: 60 } as never
  const calls: (() => unknown)[] = [
    () => new AnnealClient({ nodes: [node], lifetime: 60 } as never),
    () => new AnnealClient({ nodes: [node], tls: unknown }),
    () => client.getRange('b', 'k', { start: 0 }, unknown),
    () => client.getRange('b', 'k', { start: 0, lifetime: 60 } as never),
    () => client.put('b', 'k', 'v', unknown),
    () => client.patch('b', 'k', [], unknown),
    () => client.update('b', 'k', () => 'v', unknown),
    () => client.waitForChange('b', 'k', null, unknown),
    () => client.batch([], unknown),
    () => client.list('b', unknown),
    () => client.dropBucket('b', unknown),
    () => client.commitChange('digest', unknown),
    ...(['get', 'head', 'delete', 'increment', 'touch', 'lock', 'key'] as const).map(
      (method) => () => client[method]('b', 'k', unknown)
    ),
    ...(['keys', 'items', 'watch'] as const).map(
      (method) => () => client[method]('b', unknown).next()
    ),
    ...(['status', 'tokens', 'trees'] as const).map((method) => () => client[method](unknown))
  ]
  const message = /^unknown option lifetime: use one of \w+/
  for (const call of calls)
    await assert.rejects(async () => call(), { code: 'bad_parameter', sent: false, message })
})

test('an option of another call is refused', async () => {
  const calls = [
    client.get('b', 'k', { ifNoneMatch: '*' } as never),
    client.delete('b', 'k', { ttlSeconds: 1 } as never),
    client.touch('b', 'k', { by: 1 } as never),
    client.update('b', 'k', () => 'v', { ifMatch: 'etag' } as never),
    client.keys('b', { cursor: 'c' } as never).next()
  ]
  await Promise.all(calls.map((call) => assert.rejects(call, /unknown option/)))
})

test('a key that is not a string is refused', async () => {
  await assert.rejects(client.get('b', 5 as never), {
    code: 'bad_key',
    message: 'the key must be a string, not number'
  })
})

test('the constructor shows how to pass the nodes', () => {
  for (const options of [[node], node, { nodes: node }])
    assert.throws(() => new AnnealClient(options as never), /\{ nodes: \[/)
})

type Rows = Record<string, readonly unknown[]>
const action = () => 1
const resolve = () => 1
const timed = { timeoutMs: 1, sloppy: true, signal: new AbortController().signal }
const range = { ...timed, prefix: 'p', start: 'a', end: 'z', reverse: true, limit: 1, r: 1 }
const followed = { prefix: 'p', signal: timed.signal, onRetry: action }
const expiring = { ...timed, ttlSeconds: 1 }
const lease = { ttlSeconds: 1, waitSeconds: 1, holder: 'h', autoRenew: true }
const ofHandle: Rows = {
  get: ['k', timed],
  getMany: [['k'], timed],
  delete: ['k', timed],
  list: [{ ...range, onInvalid: action }],
  watch: [{ ...followed, initial: true, since: 'c', onInvalid: action }],
  mirror: [{ ...followed, onInvalid: action }]
}
const put = ['k', null, expiring]
const update = ['k', action, { ...expiring, retryForMs: 1 }]
const consistent = client.consistentBucket('b')
/** Valid arguments for each method. A null stands for an argument of many types. */
const tables: [object, Rows][] = [
  [
    client,
    {
      get: ['b', 'k', { ...timed, r: 1, context: 'c' }],
      getRange: ['b', 'k', { start: 0, end: 1 }, { sibling: 'e', ifRange: 'e' }],
      head: ['b', 'k', timed],
      put: ['b', 'k', 'v', { ...expiring, w: 1, keepTtl: true, contentType: 't', ifMatch: 'e' }],
      patch: ['b', 'k', [], expiring],
      update: ['b', ...update],
      increment: ['b', 'k', { ...expiring, by: 1 }],
      touch: ['b', 'k', expiring],
      delete: ['b', 'k', { ...timed, bucketType: 'lww' }],
      batch: [[], timed],
      list: ['b', { ...range, cursor: 'c', values: true, state: true }],
      keys: ['b', range],
      items: ['b', range],
      watch: ['b', { ...followed, values: true }],
      mirror: ['b', followed],
      waitForChange: ['b', 'k', 'e', { seconds: 1 }],
      lock: ['b', 'k', lease],
      consistentBucket: ['b', { ttlSeconds: 1 }],
      siblingsBucket: ['b', { resolve }],
      dropBucket: ['b', { signal: timed.signal }],
      status: [{ local: true }],
      tokens: [{ all: true }],
      trees: [{ verify: true }],
      key: ['b', 'k', { local: true }],
      commitChange: [null, { force: true }],
      createToken: [null, {}],
      switchRepair: ['pause'],
      startBackupJob: ['create']
    }
  ],
  [
    consistent,
    {
      ...ofHandle,
      put,
      update,
      create: put,
      getMany: [['k'], { ...timed, snapshot: false }],
      increment: ['k', { ...expiring, by: 1 }],
      touch: ['k', expiring],
      lock: ['k', lease],
      transaction: [action, { retryForMs: 1 }]
    }
  ],
  [consistent.atomic(), { put: ['k', null, { ttlSeconds: 1 }], delete: ['k'], commit: [{}] }],
  [client.lwwBucket('b'), { ...ofHandle, put }],
  [client.crdtBucket('b'), { ...ofHandle, patch: ['k', [], expiring] }],
  [client.siblingsBucket('b', { resolve }), { ...ofHandle, put, update }]
]

/** Returns values that a caller might pass by mistake in place of a valid one. */
function mistakesFor(valid: unknown): unknown[] {
  if (valid === null) return []
  const others = [Number.NaN, new Date(0), new Set(['k'])]
  if (typeof valid === 'string') return [...others, 5, ['k'], '\ud800']
  if (typeof valid === 'number') return [...others, true, null]
  if (Object.getPrototypeOf(valid) !== Object.prototype) return [...others, 'false', 0, null]
  const fields = Object.entries(valid ?? {}).flatMap(([name, field]) =>
    mistakesFor(field).map((mistake) => ({ ...Object(valid), [name]: mistake }))
  )
  return [...others, 'k', 5, null, [], { ...Object(valid), lifetime: 1 }, ...fields]
}

test('every argument of the wrong type is refused before anything is sent', async () => {
  for (const [target, rows] of tables)
    for (const [method, valid] of Object.entries(rows))
      for (const [index, argument] of valid.entries())
        for (const mistake of mistakesFor(argument)) {
          const given = valid.with(index, mistake)
          const run = async () => (await Reflect.get(target, method).apply(target, given))?.next?.()
          const shown = `${target.constructor.name}.${method} ${inspect(given)}`
          await assert.rejects(run, { code: /^bad_(parameter|key)$/, sent: false }, shown)
        }
})

test('a part of an argument that would be changed or ignored is refused', async () => {
  const calls: (() => unknown)[] = [
    () => client.setBucket('b', { ttl: Number.NaN }),
    () => client.patch('b', 'k', [{ op: 'set', path: '/a', value: Number.NaN }]),
    () => client.batch([{ op: 'touch', bucket: 'b', key: 'k', ttl: Infinity }]),
    () => client.batch([{ op: 'get', bucket: 'b', key: 'k', ifMatch: 'e' } as never]),
    () => client.put('b', 'k', 'v', { meta: { a: 1 } as never }),
    () => client.put('b', 'k', 'v', { meta: { a: '1', A: '2' } }),
    () => client.put('b', 'k', 'v', { meta: { a: ' 1' } }),
    () => client.waitForChange('b', 'k', undefined as never),
    () => new AnnealClient({ nodes: [node], ringAware: 'never' as never }),
    () => consistent.put('k', 1, { contentType: 'text/plain' } as never),
    () => consistent.atomic().delete('k', { ifMatch: 'e' } as never),
    () => consistent.atomic().check('k', { key: 'other', etag: 'e' }),
    () => consistent.atomic().check('k', undefined as never)
  ]
  for (const call of calls)
    await assert.rejects(async () => call(), { code: 'bad_parameter', sent: false }, String(call))
})

test('a handle refuses a value that JSON would change, and names the place', async () => {
  const cycle: unknown[] = []
  cycle.push(cycle)
  const values = [
    ...[new Uint8Array(1), new Date(0), new Map(), new (class Point {})(), /a/, Object(1)],
    ...[Infinity, 1n, action, Symbol('a'), [undefined], Array(1), cycle, /a/.exec('a')],
    ...[{ toJSON: () => ({}) }, { [Symbol('a')]: 1 }]
  ]
  const writes: ((value: unknown) => Promise<unknown>)[] = [
    (value) => consistent.put('k', value),
    (value) => consistent.atomic().put('k', value).commit(),
    (value) => consistent.transaction((tx) => tx.put('k', value)),
    (value) => client.siblingsBucket<unknown>('b', { resolve }).put('k', value),
    (value) => client.crdtBucket('b').patch('k', [{ op: 'set', path: '/a', value } as never])
  ]
  for (const write of writes)
    for (const field of values)
      await assert.rejects(write({ field }), { code: 'invalid_value', message: /value\.field/ })
})
