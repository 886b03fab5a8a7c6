/** Four real nodes, so that every key has a node that is no replica of it. */

import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { createClient } from '@redis/client'
import type { StatusReport } from '../../../cli/status/report.ts'
import type { SlowRequestList } from '../../../server/status/schemas.ts'
import { run } from '../../cli/fake-terminal.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { bearer, rootToken } from '../../processes/harness/root-token.ts'
import type { ServerProcess } from '../../processes/harness/server-process.ts'
import { describe, jsonOf, send } from '../../support/http-request.ts'
import { parseMetrics } from '../../support/parse-metrics.ts'
import { ask, createToken } from '../http/auth/secured-cluster.ts'

let cluster: ClusterProcess

before(async () => {
  // Every write to two disks counts as slow.
  const set = ['log.slowRequestMs=1']
  const settings = { nodes: 4, partitions: 8, needsTokens: true, servesRedis: true, set }
  cluster = await ClusterProcess.start(settings)
})
after(() => cluster?.stop())

function anneal(args: readonly string[], token = rootToken): ReturnType<typeof run> {
  return run(args, { env: { ANNEAL_TOKEN: token, ANNEAL_NODE: cluster.node(1).url } })
}

async function status(): Promise<StatusReport> {
  return JSON.parse((await anneal(['status', '--json'])).stdout)
}

/** Waits for the findings about a bucket, because the nodes share one status for a moment. */
function untilFound(bucket: string, expected: RegExp): Promise<unknown> {
  return cluster.node(1).until(`finds ${expected}`, async () => {
    const found = (await status()).findings.filter((one) => one.bucket === bucket)
    return expected.test(found.map(({ severity, text }) => `${severity}: ${text}`).join('\n'))
  })
}

async function call(node: ServerProcess, method: string, path: string, body?: string, more = {}) {
  const headers = { ...bearer(rootToken), ...more }
  const answer = await send(node.url, method, path, { headers, ...(body && { body }) })
  assert.ok(answer.status <= 300, describe(answer))
  return answer
}

async function nonReplicaOf(path: string): Promise<ServerProcess> {
  const { replicas } = jsonOf<{ replicas: { node: string }[] }>(
    await call(cluster.node(1), 'GET', `/admin/keys/${path}`)
  )
  return cluster.nodes.find(({ id }) => replicas.every(({ node }) => node !== id)) ?? assert.fail()
}

test('a document of 600 KB that is patched often is named, and ranked first by bytes', async () => {
  await call(cluster.node(1), 'PUT', '/buckets/docs', '{"type":"crdt"}')
  const entry = await nonReplicaOf('docs/secret-report')
  const patch = (path: string, value: unknown) => {
    const body = JSON.stringify({ ops: [{ op: 'set', path, value }] })
    return call(entry, 'PATCH', '/kv/docs/secret-report', body)
  }
  await call(entry, 'PUT', '/kv/plain/small', 'v')
  await patch('/text', 'x'.repeat(600_000))
  let stdout = ''
  await entry.until('warns about the document', async () => {
    for (let i = 0; i < 12; i++) {
      await patch('/n', i)
      for (let j = 0; j < 3; j++) await call(entry, 'GET', '/kv/plain/small')
    }
    stdout = (await anneal(['status', '--all'])).stdout
    return stdout.includes('warning: key "secret-report" of bucket "docs" has 586 KiB, and its')
  })
  assert.match(stdout, /warning: key "secret-report".*\n {2}split it into smaller keys/)
  assert.match(stdout, /hottest keys +reads.*\nplain\/small /)
  assert.match(stdout, /by bytes.*\ndocs\/secret-report .* [KM]iB\/s +586 KiB +1\n/)
  assert.match((await anneal(['doctor'])).stdout, /costly keys +.*key "secret-report"/)
})

test('ls and a dry run have the size of a large document', async () => {
  const { length } = (await call(cluster.node(1), 'GET', '/kv/docs/secret-report')).body
  assert.match((await anneal(['ls', 'docs', '--long'])).stdout, RegExp(`^${length}\t`))
  const dryRun = ['delete', 'docs', '--prefix', 's', '--dry-run']
  assert.match((await anneal(dryRun)).stderr, /would delete 1 key with 586 KiB/)
  assert.deepEqual(JSON.parse((await anneal([...dryRun, '--json'])).stdout), {
    bucket: 'docs',
    keys: ['secret-report'],
    more: false,
    count: 1,
    bytes: length
  })
})

test('40 puts of 400 KB without a context raise a warning, until a write resolves the siblings', async () => {
  const entry = await nonReplicaOf('carts/secret-cart')
  const path = '/kv/carts/secret-cart'
  for (let i = 0; i < 40; i++) await call(entry, 'PUT', path, 'x'.repeat(400_000))
  await untilFound(
    'carts',
    /^warning: key "secret-cart" of bucket "carts" has 40 siblings, with 15.3 MiB/
  )
  const { stdout } = await anneal(['doctor'])
  assert.match(stdout, /warn +costly keys +key "secret-cart" of bucket "carts" has 40 siblings/)
  assert.match(stdout, /costly keys: read the key, merge the values/)
  assert.equal((await status()).hotKeys.find(({ bucket }) => bucket === 'carts')?.siblings, 40)

  const { headers } = await call(entry, 'GET', path)
  const { samples } = parseMetrics(String((await call(entry, 'GET', '/metrics')).body))
  const upTo = (le: number) => samples.get(`anneal_read_siblings_bucket{le="${le}"}`) ?? NaN
  assert.equal(upTo(64) - upTo(32), 1)

  await call(entry, 'PUT', path, 'merged', { 'Causal-Context': headers['causal-context'] })
  await untilFound('carts', /^$/)
})

test('batches and Redis commands count too', async () => {
  const put = { op: 'put', bucket: 'lists', key: 'secret-list', value: 'bWlsaw==' }
  await call(cluster.node(2), 'POST', '/kv/batch', JSON.stringify({ ops: Array(9).fill(put) }))
  await untilFound('lists', /has 9 siblings/)

  const url = `redis://${cluster.node(3).settings.redis}`
  const redis = await createClient({ url, password: rootToken }).connect()
  try {
    await redis.hSet('secret-hash', { large: 'x'.repeat(600_000), small: '1' })
    await untilFound('redis-0', /^info: key "secret-hash" of bucket "redis-0" is very large/)
    await cluster.node(3).until('warns about the hash', async () => {
      for (let i = 0; i < 12; i++) await redis.hGet('secret-hash', 'small')
      return /warning: key "secret-hash" .* its requests move/.test(
        (await anneal(['status'])).stdout
      )
    })
  } finally {
    redis.destroy()
  }
})

test('a token learns only the costly keys of its own buckets', async () => {
  const token = await createToken(cluster.node(1), 'lister', { role: 'read', buckets: ['lists'] })
  for (const command of [['status', '--json'], ['doctor']]) {
    const { stdout } = await anneal(command, token)
    assert.deepEqual(new Set(stdout.match(/secret-\w+/g)), new Set(['secret-list']))
  }
  const { samples } = parseMetrics(String((await ask(cluster.node(1), token, 'GET /metrics')).body))
  assert.equal(
    samples.get('anneal_read_siblings_bucket{le="+Inf"}') ?? assert.fail(),
    samples.get('anneal_read_siblings_count')
  )
  const events = await fetch(`${cluster.node(1).url}/admin/events`, { headers: bearer(token) })
  let received = ''
  for await (const text of events.body?.pipeThrough(new TextDecoderStream()) ?? []) {
    received += text
    if (received.includes('event: membership')) break
  }
  assert.deepEqual(new Set(received.match(/secret-\w+/g)), new Set(['secret-list']))
})

test('a slow request has its size, bucket and token, and no log or metric has a key', async () => {
  const node = cluster.node(4)
  const token = await createToken(node, 'shop', { role: 'write', buckets: ['files'] })
  await ask(node, token, 'PUT /kv/files/secret-file', 'x'.repeat(299_998))
  await node.until('has a slow get', async () => {
    await ask(node, token, 'GET /kv/files/secret-file?r=all')
    const { requests } = jsonOf<SlowRequestList>(await ask(node, token, 'GET /admin/slow'))
    return requests.some(({ operation, bytes }) => operation === 'get' && bytes === 300_000)
  })
  assert.match((await anneal(['slow'], token)).stdout, /n4 +put +files +shop +204 +293 KiB +\d+ ms/)
  await node.until('logs the request', async () => {
    await ask(node, token, 'PUT /kv/files/secret-note', 'note')
    return node.log.some((line) => line['tokenName'] === 'shop' && line['bytes'] === 6)
  })
  const line = node.log.find((one) => one['tokenName'] === 'shop' && one['bytes'] === 6)
  assert.partialDeepStrictEqual(line, { msg: 'slow request', buckets: ['files'] })
  for (const one of cluster.nodes) {
    const { body } = await call(one, 'GET', '/metrics')
    assert.doesNotMatch(JSON.stringify(one.log) + body, /secret-(report|cart|list|hash|file|note)/)
  }
})
