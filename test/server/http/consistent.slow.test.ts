import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { AnnealClient } from '../../../client/index.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { runAnneal } from '../../processes/harness/run-anneal.ts'
import { expectProblem } from '../../support/expect-problem.ts'
import { jsonOf, send } from '../../support/http-request.ts'

const cluster = await ClusterProcess.start({ partitions: 32 })
after(() => cluster.stop())
const [url = ''] = cluster.urls
const client = new AnnealClient({ nodes: cluster.urls })
await client.consistentBucket('c').ready()

type Answer = Awaited<ReturnType<typeof send>>

function expectNotApplied(
  answer: Answer,
  status: number,
  code: Parameters<typeof expectProblem>[2]
) {
  expectProblem(answer, status, code)
  assert.equal(jsonOf<{ applied: unknown }>(answer).applied, false)
}

const revisionOf = ({ headers }: Answer) => BigInt(String(headers['x-revision']))

/** Sends one request twenty times through all nodes, and returns the answer of the only one that succeeds. */
async function race(method: string, headers: Record<string, string>): Promise<Answer> {
  const answers = await Promise.all(
    Array.from({ length: 20 }, (_, i) =>
      send(cluster.urls[i % 3] ?? '', method, '/kv/c/name', { headers })
    )
  )
  const [winner, ...losers] = answers.sort((a, b) => a.status - b.status)
  assert.equal(winner?.status, 204, winner?.text)
  for (const loser of losers) expectNotApplied(loser, 412, 'precondition_failed')
  return winner
}

test('one of many conditional writers wins, and the revision grows across a delete', async () => {
  const created = await race('PUT', { 'If-None-Match': '*' })
  const replaced = await race('PUT', { 'If-Match': String(created.headers['etag']) })
  const { headers } = await send(url, 'HEAD', '/kv/c/name')
  assert.deepEqual(
    [headers['etag'], headers['causal-context']],
    [`"${revisionOf(replaced)}"`, undefined]
  )
  const deleted = await race('DELETE', { 'If-Match': String(headers['etag']) })
  expectNotApplied(await send(url, 'GET', '/kv/c/name'), 404, 'not_found')
  const revisions = [created, replaced, deleted, await race('PUT', { 'If-None-Match': '*' })].map(
    revisionOf
  )
  assert.ok(revisions.every((revision, i) => revision > (revisions[i - 1] ?? 0n)))
})

test('an increment has 64 bits, and gives only a new key its ttl', async () => {
  const increment = (query: string) => send(url, 'POST', `/kv/c/n/increment?${query}`)
  const first = await increment('by=9223372036854775806&ttl=1000')
  const second = await increment('ttl=5000')
  assert.deepEqual([second.status, second.text], [200, '9223372036854775807'])
  assert.equal(second.headers['x-expires'], String(first.headers['x-expires']))
  for (const by of ['1', '1.5', '', '-9223372036854775809'])
    expectNotApplied(await increment(`by=${by}`), 400, 'bad_parameter')
  assert.equal((await increment('by=-9223372036854775808')).text, '-1')
  for (const body of ['', '01', '1\n', '-0', '1'.repeat(30)]) {
    await send(url, 'PUT', '/kv/c/n', { body })
    expectNotApplied(await increment(''), 409, 'wrong_type')
  }
  expectNotApplied(await send(url, 'POST', '/kv/plain/n/increment'), 409, 'wrong_type')
})

test('a touch changes the expiry of a present key, and keeps its content', async () => {
  const touch = (query: string) => send(url, 'POST', `/kv/c/t/touch?${query}`)
  expectNotApplied(await touch('ttl=1000'), 404, 'not_found')
  const put = await send(url, 'PUT', '/kv/c/t?return=body', {
    body: 'abc',
    headers: { 'X-Meta-A': 'b' }
  })
  assert.deepEqual([put.status, put.text], [200, 'abc'])
  expectNotApplied(await touch(''), 400, 'bad_parameter')
  const waiting = send(url, 'GET', '/kv/c/t?wait=3000', {
    headers: { 'If-None-Match': String(put.headers['etag']), Range: 'bytes=1-' }
  })
  const touched = await touch('ttl=1000')
  const { text, headers } = await waiting
  assert.deepEqual(
    [text, headers['x-meta-a'], headers['x-expires']],
    ['bc', 'b', String(touched.headers['x-expires'])]
  )
  const other = { 'If-Match': '"1"' }
  expectNotApplied(
    await send(url, 'DELETE', '/kv/c/t', { headers: other }),
    412,
    'precondition_failed'
  )
})

test('a batch has conditions, increments, touches and revisions', async () => {
  const at = { bucket: 'c', key: 'batch' }
  const results = await client.batch([
    { op: 'put', ...at, value: '1', ifNoneMatch: '*' },
    { op: 'put', ...at, value: '5', ifNoneMatch: '*' },
    { op: 'delete', ...at, ifMatch: '1' },
    { op: 'increment', ...at, by: 2n ** 60n },
    { op: 'touch', ...at, ttl: 1000 },
    { op: 'patch', ...at, ops: [{ op: 'delete', path: '/a' }] }
  ])
  assert.deepEqual(
    results.map(({ status, applied }) => `${status} ${applied ?? ''}`.trim()),
    ['204', '412 false', '412 false', '200', '204', '409 false']
  )
  assert.equal(results[3]?.text?.(), String(2n ** 60n + 1n))
  const { items } = await client.list('c', { prefix: 'batch', values: true })
  assert.equal(items?.[0]?.siblings[0].revision, BigInt(results[4]?.etag ?? ''))
  const versions = (await client.key('c', 'batch')).replicas.flatMap((one) => one.versions ?? [])
  assert.ok(
    versions.some(
      ({ ballot = 0, revision }) => ballot > 0 && revision === String(results[4]?.revision)
    )
  )
})

test('concurrent updates through all nodes lose no change', async () => {
  const add = (node: string) =>
    new AnnealClient({ nodes: [node], ringAware: false }).update(
      'c',
      'sum',
      ([sum]) => String((sum?.json<number>() ?? 0) + 1),
      { retryForMs: 60_000 }
    )
  await Promise.all([...cluster.urls, ...cluster.urls].map(add))
  assert.equal((await client.increment('c', 'sum', { by: 0 })).value, 6n)
})

test('a lock has one holder, and a former holder cannot affect the next', async () => {
  const take = (waitSeconds = 0) => client.lock('c', 'lock', { ttlSeconds: 1000, waitSeconds })
  const outcomes = await Promise.allSettled([take(), take(), take()])
  const [first] = outcomes.flatMap(({ value }) => value ?? [])
  assert.deepEqual(
    outcomes.flatMap(({ reason }) => reason?.code ?? []),
    ['lock_held', 'lock_held']
  )
  const waiting = take(1000)
  assert.deepEqual([await first.renew(), await first.release()], [true, true])
  const second = await waiting
  assert.ok(second && second.token > first.token)
  assert.deepEqual(
    [await first.renew(), await first.release(), await second.release()],
    [false, false, true]
  )
  await assert.rejects(client.lock('plain', 'lock', { ttlSeconds: 1 }), { code: 'wrong_type' })
})

test('the command line writes with conditions, and an import and a restore keep the type', async (t) => {
  const anneal = async (line: string, stdin = '') => {
    const run = await runAnneal([...line.split(' '), '--node', url], { stdin: Buffer.from(stdin) })
    return run.stdout.toString() || run.stderr
  }
  const contentOf = async (bucket: string) => {
    const { items = [] } = await client.list(bucket, { values: true })
    return [(await client.bucket(bucket)).type, ...items.map(({ siblings }) => siblings[0].text())]
  }
  const target = mkdtempSync(join(tmpdir(), 'anneal-consistent-'))
  t.after(() => rmSync(target, { recursive: true }))
  await anneal('bucket saved --type consistent')
  assert.equal(await anneal('increment saved a --by -2'), '-2\n')
  assert.match(await anneal('put saved a x --if-absent'), /precondition_failed/)
  await anneal('put saved b x')
  await anneal('import - --into copy', await anneal('export saved'))
  assert.deepEqual(await contentOf('copy'), ['consistent', '-2', 'x'])
  await anneal(`backup create ${target}`)
  await client.increment('saved', 'a')
  assert.match(await anneal('delete saved b'), /^deleted/)
  assert.match(
    await anneal(`backup restore ${target} --bucket saved --if-absent`),
    /restored 1 key/
  )
  assert.deepEqual(await contentOf('saved'), ['consistent', '-1', 'x'])
  await anneal(`backup restore ${target} --bucket saved --into restored`)
  assert.deepEqual(await contentOf('restored'), ['consistent', '-2', 'x'])
})
