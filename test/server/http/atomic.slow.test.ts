import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { after, test } from 'node:test'
import { atomicKeysMax, atomicValueBytesMax } from '../../../core/limits.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { rootToken } from '../../processes/harness/root-token.ts'
import { expectProblem } from '../../support/expect-problem.ts'
import { jsonOf, type Received, send } from '../../support/http-request.ts'
import { ask, createToken } from './auth/secured-cluster.ts'

const cluster = await ClusterProcess.start({ partitions: 32, needsTokens: true })
after(() => cluster.stop())
const node = cluster.node(1)
for (const bucket of ['c', 'full', 'watched'])
  await ask(node, rootToken, `PUT /buckets/${bucket}`, { type: 'consistent' })

const put = (key: string, text: string, more = {}) => ({
  op: 'put',
  key,
  value: btoa(text),
  ...more
})
const get = (key: string, bucket = 'c') =>
  ask(cluster.node(2), rootToken, `GET /kv/${bucket}/${key}`)
const valuesOf = (...keys: string[]) =>
  Promise.all(
    keys.map((key) => get(key).then(({ status, text }) => (status === 200 ? text : null)))
  )

function atomic(body: unknown, { bucket = 'c', token = rootToken, at = 1, headers = {} } = {}) {
  return send(cluster.node(at).url, 'POST', `/atomic/${bucket}`, {
    body: JSON.stringify(body),
    headers: { Authorization: `Bearer ${token}`, ...headers }
  })
}

function expectRefusal(
  answer: Received,
  status: number,
  code: Parameters<typeof expectProblem>[2]
) {
  expectProblem(answer, status, code)
  assert.equal(jsonOf(answer)['applied'], false)
}

function newId(): Record<string, string> {
  const hex = Date.now().toString(16).padStart(12, '0')
  const uuid = `${hex.slice(0, 8)}-${hex.slice(8)}-7000-8000-${randomBytes(6).toString('hex')}`
  return { 'Idempotency-Key': uuid }
}

test('all writes take effect if all checks hold, and none otherwise', async () => {
  assert.equal((await atomic({ ops: [put('ada', '1'), put('old', 'x')] })).status, 200)
  const { etag } = (await get('ada')).headers
  const ops = [put('ada', '2'), put('new', 'x'), { op: 'delete', key: 'old' }]
  const refused = await atomic({ checks: [{ key: 'old', ifNoneMatch: '*' }], ops })
  expectRefusal(refused, 412, 'precondition_failed')
  assert.equal(jsonOf(refused)['key'], 'old')
  assert.deepEqual(await valuesOf('ada', 'new', 'old'), ['1', null, 'x'])
  assert.equal((await get('ada')).headers['etag'], etag, 'a lock does not change the ETag')

  const checks = [
    { key: 'ada', ifMatch: etag },
    { key: 'new', ifNoneMatch: '*' }
  ]
  assert.equal((await atomic({ checks })).status, 200)
  assert.equal((await atomic({ checks, ops })).status, 200)
  assert.deepEqual(await valuesOf('ada', 'new', 'old'), ['2', 'x', null])
  expectRefusal(await atomic({ checks }), 412, 'precondition_failed')
})

test('of concurrent claims of one name, exactly one wins with all its keys', async () => {
  const owners = Array.from({ length: 12 }, (_, i) => `owner-${i}`)
  const claim = (owner: string, i: number) =>
    atomic(
      { ops: [put('unique', owner, { ifNoneMatch: '*' }), put(owner, 'x')] },
      { at: 1 + (i % 3) }
    )
  const statuses = (await Promise.all(owners.map(claim))).map(({ status }) => status)
  assert.equal(statuses.filter((status) => status === 200).length, 1, String(statuses))
  assert.deepEqual(await valuesOf('unique', ...owners), [
    owners[statuses.indexOf(200)],
    ...statuses.map((status) => (status === 200 ? 'x' : null))
  ])
})

test('a repeat through any node tells the outcome, and has no effect', async () => {
  const body = {
    checks: [{ key: 'once', ifNoneMatch: '*' }],
    ops: [put('once', '1'), put('too', '1')]
  }
  const [headers, failing] = [newId(), newId()]
  assert.equal((await atomic(body, { headers })).status, 200)
  assert.equal(jsonOf(await atomic(body, { headers: failing }))['receipt'], true)
  await atomic({ ops: [{ op: 'delete', key: 'once' }, put('too', '2')] })
  assert.equal((await atomic(body, { headers, at: 2 })).status, 200)
  expectRefusal(await atomic(body, { headers: failing, at: 3 }), 412, 'precondition_failed')
  assert.deepEqual(await valuesOf('once', 'too'), [null, '2'])
  expectRefusal(
    await atomic({ ops: [put('once', '3')] }, { headers }),
    422,
    'idempotency_key_reused'
  )
})

test('the largest call commits, and its values keep their content type and their TTL', async () => {
  const text = 'v'.repeat(atomicValueBytesMax / atomicKeysMax)
  const keys = Array.from({ length: atomicKeysMax }, (_, i) => `large-${i}`)
  const ops = keys.map((key) => put(key, text, { contentType: 'text/csv', ttl: 1 }))
  assert.equal(
    (await atomic({ ops: ops.map((op, i) => (i ? op : { ...op, ttl: 900 })) })).status,
    200
  )
  const { headers, body } = await get('large-0')
  assert.deepEqual([headers['content-type'], body.length], ['text/csv', text.length])
  await node.until('expires the value', async () => (await get('large-1')).status === 404)
})

test('bad input gets a clear error, and has no effect', async () => {
  const good = put('untouched', 'x')
  const many = (count: number) => Array.from({ length: count }, (_, i) => `k${i}`)
  const bodies = [
    {},
    { ops: [good, good] },
    { ops: [good, { op: 'put', key: 'k' }] },
    { ops: [good, { op: 'put', key: 'k', value: '%' }] },
    { ops: [good, { op: 'delete', key: 'k', value: '' }] },
    { ops: [good, { op: 'increment', key: 'k' }] },
    { ops: [good, { ...put('k', ''), bucket: 'other' }] },
    { ops: [good], checks: [{ key: 'k' }] },
    { ops: [good], checks: [{ key: 'k', ifNoneMatch: '' }] },
    { ops: [good], checks: many(atomicKeysMax).map((key) => ({ key, ifNoneMatch: '*' })) }
  ]
  for (const body of bodies) expectRefusal(await atomic(body), 400, 'bad_body')
  expectRefusal(
    await atomic({ ops: [good] }, { headers: { 'If-Match': '*' } }),
    400,
    'bad_parameter'
  )
  expectRefusal(await atomic({ ops: [good, put('', 'x')] }), 400, 'bad_key')
  const large = put('k', 'v'.repeat(atomicValueBytesMax))
  expectRefusal(await atomic({ ops: [good, large] }), 413, 'value_too_large')
  expectRefusal(await atomic({ ops: [good] }, { bucket: 'plain' }), 409, 'wrong_type')
  assert.deepEqual(await valuesOf('untouched'), [null])
})

test('roles, buckets and rates of tokens hold', async () => {
  const [checks, ops] = [[{ key: 'absent', ifNoneMatch: '*' }], [put('t', 'x')]]
  const reader = await createToken(node, 'reader', { role: 'read' })
  const stranger = await createToken(node, 'stranger', { role: 'write', buckets: ['other'] })
  assert.equal((await atomic({ checks }, { token: reader })).status, 200)
  expectRefusal(await atomic({ checks, ops }, { token: reader }), 403, 'forbidden')
  expectRefusal(await atomic({ checks }, { token: stranger }), 403, 'forbidden')
  const slow = await createToken(node, 'slow', { role: 'write', requestsPerSecond: 1 })
  const sixteen = Array.from({ length: atomicKeysMax }, (_, i) => put(`rate-${i}`, 'x'))
  assert.equal((await atomic({ ops: sixteen }, { token: slow })).status, 200)
  const refused = await atomic({ ops }, { token: slow })
  expectRefusal(refused, 429, 'rate_limited')
  assert.ok(Number(jsonOf(refused)['retryAfter']) > 2, 'each key has counted')
})

test('a full bucket takes deletes and tells the outcome of a repeat, and refuses puts', async () => {
  const [bucket, headers] = ['full', newId()]
  const filling = { ops: [put('a', 'x'), put('b', 'x')] }
  await atomic(filling, { bucket, headers })
  await Promise.all([get('a', bucket), get('b', bucket)])
  await ask(node, rootToken, 'PATCH /buckets/full', { maxKeys: 2 })
  const overwrite = () => atomic({ ops: [put('b', 'y')] }, { bucket })
  await node.until('measures the bucket', async () => (await overwrite()).status === 507)
  assert.equal((await atomic(filling, { bucket, headers })).status, 200)
  assert.equal((await atomic({ ops: [{ op: 'delete', key: 'a' }] }, { bucket })).status, 200)
})

test('a watch sees the committed writes, and no key of an aborted call', async () => {
  const bucket = 'watched'
  const stream = await fetch(`${node.url}/watch/${bucket}`, {
    headers: { Authorization: `Bearer ${rootToken}` }
  })
  const chunks = (stream.body ?? assert.fail()).pipeThrough(new TextDecoderStream()).values()
  let text = ''
  const until = async (...parts: string[]) => {
    while (!parts.every((part) => text.includes(part))) text += (await chunks.next()).value
  }
  await until('event: synced')
  const aborted = { checks: [{ key: 'z', ifMatch: '*' }], ops: [put('aborted', 'x')] }
  assert.equal((await atomic(aborted, { bucket, headers: newId() })).status, 412)
  await get('aborted', bucket)
  await atomic({ ops: [put('one', 'x'), put('two', 'x')] }, { bucket })
  await until('"one"', '"two"')
  await chunks.return?.()
  assert.doesNotMatch(text, /aborted/)
})

test('concurrent copies of a call that commits count as no failed check', async () => {
  const failed = async () =>
    /^anneal_atomic_failed_checks_total .*/m.exec(
      (await ask(node, rootToken, 'GET /metrics')).text
    )?.[0]
  const before = await failed()
  const [body, headers] = [{ ops: [put('copied', 'x', { ifNoneMatch: '*' })] }, newId()]
  const copies = await Promise.all(Array.from({ length: 6 }, () => atomic(body, { headers })))
  assert.deepEqual(new Set(copies.map(({ status }) => status)), new Set([200]))
  assert.equal(await failed(), before)
})

test('the metrics count commits and failed checks', async () => {
  const { text } = await ask(node, rootToken, 'GET /metrics')
  for (const name of ['commits', 'failed_checks'])
    assert.match(text, new RegExp(`^anneal_atomic_${name}_total [1-9]`, 'm'))
})

test('a snapshot has a result for each key, and needs only the role read', async () => {
  const large = 'x'.repeat(100_000)
  await atomic({ ops: [put('seen/a', 'a', { ttl: 600 }), put('seen/b', large, { ttl: 600 })] })
  const token = await createToken(node, 'reporter', { role: 'read' })
  const answer = await atomic({ gets: ['seen/b', 'seen/none', 'seen/a', 'seen/a'] }, { token })
  const { results } = jsonOf<{ results: Record<string, string>[] }>(answer)
  assert.deepEqual(
    results.map(({ status, value }) => (value === undefined ? status : atob(value))),
    [large, 404, 'a', 'a']
  )
  assert.equal(results[0]?.['expires'], results[2]?.['expires'])
})

test('a snapshot takes 1 to 16 keys of a consistent bucket, and nothing else', async () => {
  const tooMany = Array.from({ length: atomicKeysMax + 1 }, String)
  for (const body of [{ gets: [] }, { gets: tooMany }, { gets: ['a'], ops: [put('a', '')] }])
    expectRefusal(await atomic(body), 400, 'bad_body')
  expectRefusal(await atomic({ gets: [''] }), 400, 'bad_key')
  expectRefusal(await atomic({ gets: ['a'] }, { bucket: 'plain' }), 409, 'wrong_type')
})
