import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { ClusterProcess } from '../../support/cluster-process.ts'
import { expectProblem } from '../../support/expect-problem.ts'
import { jsonOf, send, sendJson } from '../../support/http-request.ts'

const cluster = await ClusterProcess.start({ partitions: 32 })
after(() => cluster.stop())
const [url = ''] = cluster.urls
await sendJson(url, 'PUT', '/buckets/c', { type: 'consistent' })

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
  const since = { 'If-Unmodified-Since': new Date(0).toUTCString() }
  expectNotApplied(
    await send(url, 'DELETE', '/kv/c/t', { headers: since }),
    412,
    'precondition_failed'
  )
})
