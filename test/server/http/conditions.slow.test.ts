/** A call obeys each condition and checksum that it is given, or refuses it. */
import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { request } from 'node:http'
import { after, before, test } from 'node:test'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { expectProblem } from '../../support/expect-problem.ts'
import { jsonOf, send, sendJson } from '../../support/http-request.ts'

let cluster: ClusterProcess
let url = ''
const types = ['siblings', 'lww', 'crdt', 'consistent']

before(async () => {
  cluster = await ClusterProcess.start({ nodes: 1 })
  url = cluster.node(1).url
  for (const type of types) await sendJson(url, 'PUT', `/buckets/${type}`, { type })
})
after(() => cluster?.stop())

function write(bucket: string, key: string, headers = {}, value = 'new') {
  const path = `/kv/${bucket}/${key}`
  if (bucket !== 'crdt') return send(url, 'PUT', path, { headers, body: value })
  const body = JSON.stringify({ ops: [{ op: 'set', path: '/v', value }] })
  return send(url, 'PATCH', path, { headers, body })
}
const stored = async (path: string) => (await send(url, 'GET', `/kv/${path}`)).text
const digestOf = (algorithm: string, text: string) => hash(algorithm, text, 'base64')

async function batchStatuses(query: string, ...ops: object[]) {
  const answer = await sendJson(url, 'POST', `/kv/batch${query}`, { ops })
  return jsonOf<{ results: { status: number }[] }>(answer).results.map(({ status }) => status)
}

test('only a consistent bucket takes If-None-Match, and lww and crdt take no If-Match', async () => {
  for (const type of types) {
    const claim = await write(type, 'claimed', { 'If-None-Match': '*' })
    if (type === 'consistent') assert.equal(claim.status, 204)
    else expectProblem(claim, 409, 'wrong_type')
    const etag = (await write(type, 'matched', {}, 'old')).headers['etag'] ?? ''
    const change = await write(type, 'matched', { 'If-Match': etag })
    assert.equal(change.status < 300, type !== 'lww' && type !== 'crdt', type)
  }
  const ifMatch = { headers: { 'If-Match': '*' } }
  expectProblem(await send(url, 'DELETE', '/kv/lww/matched', ifMatch), 409, 'wrong_type')
  const put = { op: 'put', key: 'matched', value: '' }
  const statuses = await batchStatuses(
    '',
    { ...put, bucket: 'lww', ifMatch: '*' },
    { ...put, bucket: 'siblings', ifNoneMatch: '*' },
    { ...put, bucket: 'consistent', ifNoneMatch: '' }
  )
  assert.deepEqual(statuses, [409, 409, 400])
  assert.deepEqual(
    [await stored('lww/matched'), await stored('consistent/matched')],
    ['old', 'new']
  )
})

test('a set in a batch obeys bucketType', async () => {
  const set = { op: 'set', bucket: 'lww', key: 'set', siblings: [{ value: '' }] }
  assert.deepEqual(await batchStatuses('?bucketType=consistent', set), [409])
  assert.deepEqual(await batchStatuses('?bucketType=lww', set), [200])
})

test('a date is no condition, unless an ETag takes its place', async () => {
  const { headers } = await write('consistent', 'dated', {}, 'old')
  for (const date of [new Date(Date.now() + 1000).toUTCString(), 'yesterday']) {
    const since = { headers: { 'If-Unmodified-Since': date } }
    for (const method of ['PUT', 'DELETE', 'GET'])
      expectProblem(await send(url, method, '/kv/consistent/dated', since), 400, 'bad_parameter')
  }
  assert.equal(await stored('consistent/dated'), 'old')
  const both = { 'If-Unmodified-Since': 'yesterday', 'If-Match': headers['etag'] }
  assert.equal((await write('consistent', 'dated', both)).status, 204)
})

test('every other write refuses the conditions of a key', async () => {
  await write('consistent', 'kept', {}, 'old')
  const ops = [{ op: 'delete', key: 'kept' }]
  const calls = [
    ['DELETE', '/buckets/consistent', undefined],
    ['PUT', '/buckets/consistent', { ttl: 1 }],
    ['POST', '/kv/batch', { ops: ops.map((op) => ({ ...op, bucket: 'consistent' })) }],
    ['POST', '/atomic/consistent', { ops }],
    ['POST', '/admin/repair', {}]
  ] as const
  for (const [method, path, json] of calls) {
    for (const name of ['If-Match', 'If-None-Match', 'If-Modified-Since', 'Causal-Context']) {
      const body = json === undefined ? '' : JSON.stringify(json)
      const answer = await send(url, method, path, { headers: { [name]: '"1"' }, body })
      assert.equal(expectProblem(answer, 400, 'bad_parameter')['parameter'], name, path)
    }
  }
  assert.equal(await stored('consistent/kept'), 'old')
})

test('a put is stored only if its body has every checksum that it names', async () => {
  const checksumsOf = (text: string) => [
    { 'Content-Digest': `sha-256=:${digestOf('sha256', text)}:` },
    { 'Content-Digest': `md5=:${digestOf('md5', 'new')}:, sha-512=:${digestOf('sha512', text)}:` },
    { 'Repr-Digest': `sha-256=:${digestOf('sha256', text)}:` },
    { Digest: `SHA-256=${digestOf('sha256', text)}` },
    { 'Content-MD5': digestOf('md5', text) }
  ]
  await write('lww', 'summed', {}, 'old')
  for (const headers of checksumsOf('other')) {
    expectProblem(await write('lww', 'summed', headers), 400, 'bad_body')
    expectProblem(await write('lww', 'summed', headers, ''), 400, 'bad_body')
    expectProblem(
      await send(url, 'POST', '/kv/batch', { headers, body: '{"ops":[]}' }),
      400,
      'bad_body'
    )
  }
  for (const headers of [{ 'Content-Digest': 'crc32c=:AAAAAA==:' }, { 'Content-MD5': '?' }])
    expectProblem(await write('lww', 'summed', headers), 400, 'bad_parameter')
  const statusWith = (trailers: Record<string, string>, headers = {}) =>
    new Promise((resolve) => {
      const upload = request(`${url}/kv/lww/summed`, { method: 'PUT', headers }, (answer) =>
        resolve(answer.resume().statusCode)
      )
      upload.write('new')
      upload.addTrailers(trailers)
      upload.end()
    })
  const announced = { trailer: 'X-Note, Content-MD5' }
  assert.equal(await statusWith({ 'Content-MD5': digestOf('md5', 'other') }), 400)
  assert.equal(await statusWith({ 'X-Note': 'none' }, announced), 400)
  assert.equal(await stored('lww/summed'), 'old')
  assert.equal(await statusWith({ 'Content-MD5': digestOf('md5', 'new') }, announced), 204)
  for (const headers of checksumsOf('new'))
    assert.equal((await write('lww', 'summed', headers)).status, 204)
})

test('a probe refuses a parameter that it would ignore', async () => {
  for (const path of ['/readyz?quorom', '/livez?quorum', '/readyz?%ff'])
    expectProblem(await send(url, 'GET', path), 400, 'bad_parameter')
  assert.equal((await send(url, 'GET', '/readyz?quorum&verbose')).status, 200)
})
