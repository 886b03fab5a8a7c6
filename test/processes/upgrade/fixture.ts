/** What the fixture of a release holds, and the node that writes or opens it. */

import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createClient } from '@redis/client'
import { AnnealClient } from '../../../client/index.ts'
import { freePorts } from '../harness/free-ports.ts'
import { rootToken } from '../harness/root-token.ts'
import { runAnneal } from '../harness/run-anneal.ts'
import { ServerProcess } from '../harness/server-process.ts'

/** Has one archive for each release, with `data/`, `backup/`, `encrypted-backup/`, `backup.key` and `token`. See also cluster-fixture.ts and value-files-fixture.ts. */
export const fixtures = join(import.meta.dirname, 'testdata')

const largeValue = 'A large value is stored apart from its row. '.repeat(7000)

/** Returns a node for `folder/data`. It is the only member of its cluster, so it may start at any address. */
export async function nodeIn(folder: string): Promise<ServerProcess> {
  const [http = '', peer = '', redis] = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const tokenFile = join(folder, 'root-token')
  await writeFile(tokenFile, rootToken)
  const shape = ['cluster.expectedNodes=1', 'cluster.partitions=16', 'replication.n=1']
  const set = [...shape, `http.auth.rootTokenFile=${tokenFile}`]
  return new ServerProcess({
    id: 'n1',
    data: join(folder, 'data'),
    http,
    peer,
    redis,
    seeds: [peer],
    set
  })
}

export function clientOf(node: ServerProcess, token = rootToken): AnnealClient {
  return new AnnealClient({ nodes: [node.url], token })
}

/** Runs `anneal backup`, which must succeed. */
export async function runBackup(node: ServerProcess, ...args: string[]): Promise<void> {
  const env = { ANNEAL_NODE: node.url, ANNEAL_TOKEN: rootToken }
  const { exitCode, stdout, stderr } = await runAnneal(['backup', ...args], { env })
  assert.equal(exitCode, 0, `${stdout}${stderr}`)
}

async function sendRedis(node: ServerProcess, command: string): Promise<unknown> {
  const redis = createClient({ url: `redis://${node.settings.redis}`, password: rootToken })
  await redis.connect()
  return redis.sendCommand(command.split(' ')).finally(() => redis.destroy())
}

export async function writeContent(node: ServerProcess): Promise<void> {
  const client = clientOf(node)
  for (const type of ['siblings', 'lww', 'consistent'] as const) {
    await client.setBucket(type, { type })
    await client.put(type, 'café', 'tea', { contentType: 'text/plain', meta: { owner: 'ada' } })
    await client.put(type, 'large', largeValue)
    for (const value of ['1', '2']) await client.put(type, 'twice', value)
    const { context } = await client.put(type, 'deleted', 'gone')
    await client.delete(type, 'deleted', { context })
  }
  await client.setBucket('crdt', { type: 'crdt' })
  await client.patch('crdt', 'cart', [
    { op: 'increment', path: '/items/milk', by: 2 },
    { op: 'add', path: '/tags', value: 'new' },
    { op: 'add', path: '/tags', value: 'sale' },
    { op: 'set', path: '/street', value: 'Elm' }
  ])
  await client.patch('crdt', 'cart', [{ op: 'remove', path: '/tags', value: 'new' }])
  await client.put('dropped', 'key', 'gone')
  await client.dropBucket('dropped')
  for (const command of [
    'SET string text',
    'HSET hash name Ada',
    'SADD set red',
    'ZADD ranks 2 ada 1.5 bob'
  ]) {
    await sendRedis(node, command)
  }
}

export async function assertContent(node: ServerProcess): Promise<void> {
  const client = clientOf(node)
  for (const type of ['siblings', 'lww', 'consistent']) {
    assert.equal((await client.bucket(type)).type, type)
    assert.deepEqual((await client.list(type)).keys, ['café', 'large', 'twice'])
    const small = await client.get(type, 'café')
    assert.ok(small.kind === 'value')
    assert.deepEqual(
      [small.text(), small.contentType, [...small.meta]],
      ['tea', 'text/plain', [['owner', 'ada']]]
    )
    assert.deepEqual(await valuesOf(client, type, 'large'), [largeValue])
    assert.deepEqual(
      await valuesOf(client, type, 'twice'),
      type === 'siblings' ? ['1', '2'] : ['2']
    )
    assert.deepEqual(await valuesOf(client, type, 'deleted'), [])
  }
  const [cart = ''] = await valuesOf(client, 'crdt', 'cart')
  assert.deepEqual(JSON.parse(cart), { items: { milk: 2 }, tags: ['sale'], street: 'Elm' })
  assert.deepEqual(await valuesOf(client, 'dropped', 'key'), [])
  assert.equal(await sendRedis(node, 'GET string'), 'text')
  assert.equal(await sendRedis(node, 'HGET hash name'), 'Ada')
  assert.equal(await sendRedis(node, 'SISMEMBER set red'), 1)
  assert.deepEqual(await sendRedis(node, 'ZRANGE ranks 0 -1'), ['bob', 'ada'])
}

export async function valuesOf(
  client: AnnealClient,
  bucket: string,
  key: string
): Promise<string[]> {
  const result = await client.get(bucket, key)
  if (result.kind === 'missing') return []
  return (result.kind === 'siblings' ? result.siblings : [result])
    .map((value) => value.text())
    .sort()
}
