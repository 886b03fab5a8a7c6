import assert from 'node:assert/strict'
import { test } from 'node:test'
import { AnnealClient, type ConsistentBucket } from '../../client/index.ts'
import { sendJson, startFakeNode } from '../cli/fake-node.ts'
import { runScript, skip } from './run-python.ts'

type Bucket = ConsistentBucket<number>
const commit = (bucket: Bucket) => bucket.atomic().put('k', 1).commit()
const read = (bucket: Bucket) => bucket.transaction((tx) => tx.get('k'))
const outage = { status: 503, code: 'quorum_unavailable', applied: false }

// The ten seconds begin with the first error. An unknown outcome is worth the whole wait, because a repeat resolves it.
for (const [title, run, problem, seconds] of [
  ['a failed read of a transaction', read, outage, 16],
  ['a refused commit', commit, outage, 16],
  ['a commit with an unknown outcome', commit, { ...outage, applied: 'unknown' }, 120],
  ['a commit that loses races', commit, { status: 409, code: 'conflict', applied: false }, 120]
] as const)
  test(`${title} is retried for ${seconds} seconds, if each request takes four`, async (t) => {
    let nowMs = 0
    const node = await startFakeNode(t, ({ url }, response) => {
      if (url.startsWith('/buckets/'))
        return sendJson(response, 200, { type: 'consistent', ttl: null, r: null, w: null })
      if (/^\/(kv|atomic)\//.test(url)) nowMs += 4000
      sendJson(response, problem.status, problem)
    })
    t.mock.method(performance, 'now', () => nowMs)
    const later = setTimeout
    t.mock.method(globalThis, 'setTimeout', (wake: () => void) => later(wake, 0))
    const client = new AnnealClient({ nodes: [node.url], ringAware: false })
    await assert.rejects(run(client.consistentBucket('b')), { code: problem.code })
    assert.equal(nowMs, seconds * 1000)
  })

test('the Python client retries an outage for ten seconds, and lost races for longer', {
  skip
}, () => {
  runScript('outage.py')
})
