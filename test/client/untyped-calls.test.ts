/** Node.js runs TypeScript without checking it, so these mistakes reach the client. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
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
