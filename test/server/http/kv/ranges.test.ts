import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { after, before, test } from 'node:test'
import { ClusterProcess } from '../../../processes/harness/cluster-process.ts'
import { expectProblem } from '../../../support/expect-problem.ts'
import { jsonOf, send } from '../../../support/http-request.ts'

let cluster: ClusterProcess
let url = ''
let etag = ''
const digits = '0123456789'

before(async () => {
  cluster = await ClusterProcess.start({ nodes: 1, set: ['replication.n=1'] })
  url = cluster.urls[0] ?? ''
  etag = await put('digits', digits)
})

after(() => cluster?.stop())

async function put(key: string, body: string): Promise<string> {
  const headers = { 'Content-Type': 'text/plain', 'X-Meta-By': 'ada' }
  return String((await send(url, 'PUT', `/kv/ranges/${key}`, { body, headers })).headers['etag'])
}

function get(target: string, range: string, others: Record<string, string> = {}) {
  return send(url, 'GET', `/kv/ranges/${target}`, { headers: { Range: range, ...others } })
}

const huge = '9'.repeat(400)

test('a range gets 206 with its bytes and the headers of the value', async () => {
  const expected = [
    ['bytes=0-0', '0-0', '0'],
    ['bytes=2-4', '2-4', '234'],
    ['BYTES=2-4,', '2-4', '234'],
    ['bytes=7-', '7-9', '789'],
    [`bytes=9-${huge}`, '9-9', '9'],
    ['bytes=-3', '7-9', '789'],
    [`bytes=-${huge}`, '0-9', digits]
  ] as const
  for (const [range, positions, bytes] of expected) {
    const { status, headers, text } = await get('digits', range)
    assert.deepEqual(
      [status, headers['content-range'], text],
      [206, `bytes ${positions}/10`, bytes]
    )
    const ofValue = [headers['etag'], headers['content-type'], headers['x-meta-by']]
    assert.deepEqual(ofValue, [etag, 'text/plain', 'ada'])
    assert.ok(headers['causal-context'])
  }
})

test('a range outside the value gets 416 with the size', async () => {
  for (const range of ['bytes=10-', 'bytes=10-20', 'bytes=-0', `bytes=${huge}-`]) {
    const answer = await get('digits', range)
    expectProblem(answer, 416, 'range_not_satisfiable')
    assert.equal(answer.headers['content-range'], 'bytes */10')
  }
  await put('empty', '')
  assert.equal((await get('empty', 'bytes=0-')).headers['content-range'], 'bytes */0')
  assert.equal((await get('empty', 'bytes=-1')).status, 200)
})

test('a malformed range, another unit and a list of ranges get the whole value', async () => {
  const specs = ['', '-', '4-2', '1e1-', '0x1-', '--1', '1', '0-1,3-4', '0-,'.repeat(1000)]
  for (const range of ['', 'items=0-1', ...specs.map((spec) => `bytes=${spec}`)]) {
    const { status, headers, text } = await get('digits', range)
    assert.deepEqual([status, headers['content-range'], text], [200, undefined, digits], range)
  }
})

test('If-Range needs the current strong ETag, and other conditions come first', async () => {
  const { headers } = await get('digits', '')
  assert.equal((await get('digits', 'bytes=1-2', { 'If-Range': etag })).text, '12')
  for (const stale of ['"other"', `W/${etag}`, '*', String(headers['last-modified'])]) {
    assert.equal((await get('digits', 'bytes=20-', { 'If-Range': stale })).text, digits)
  }
  assert.equal((await get('digits', 'bytes=20-', { 'If-None-Match': etag })).status, 304)
  assert.equal((await get('digits', 'bytes=20-', { 'If-Match': '"other"' })).status, 412)
  assert.equal((await get('absent', 'bytes=20-')).status, 404)
})

test('HEAD and PUT ignore a range', async () => {
  const headers = { Range: 'bytes=1-2' }
  const head = await send(url, 'HEAD', '/kv/ranges/digits', { headers })
  const shown = [head.status, head.headers['content-length'], head.headers['accept-ranges']]
  assert.deepEqual(shown, [200, '10', 'bytes'])
  const written = await send(url, 'PUT', '/kv/ranges/new?return=body', { headers, body: digits })
  assert.deepEqual([written.status, written.text], [200, digits])
})

test('siblings are sent whole, unless the request selects one', async () => {
  const values = [1, 2].map(() => randomBytes(200_000).toString('hex'))
  const etags: string[] = []
  for (const value of values) etags.push(await put('two', value))
  const both = await get('two', 'bytes=1-2')
  assert.equal(both.status, 300)
  const { siblings } = jsonOf<{ siblings: { value: string }[] }>(both)
  assert.deepEqual(siblings.map(({ value }) => atob(value)).sort(), values.toSorted())
  for (const [i, one] of etags.entries()) {
    const target = `two?sibling=${one.replaceAll('"', '')}`
    const part = await get(target, 'bytes=100000-199999', { 'If-Range': one })
    assert.deepEqual([part.status, part.text], [206, values[i]?.slice(100_000, 200_000)])
  }
})
