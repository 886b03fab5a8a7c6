/** What every client sends after a write has failed, and which answers it then believes. The nodes are fakes. */
import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import { type Handler, sendJson, startFakeNode } from '../cli/fake-node.ts'
import { type Ask, testEveryClient } from './adapters.ts'
import { has } from './scenarios.ts'

const hourMs = 3_600_000
const uuid7 = /^[\da-f]{8}-[\da-f]{4}-7[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/

function problem(status: number, code: string, fields: object): Handler {
  return (_, response) => sendJson(response, status, { code, ...fields })
}

const replies = {
  done: (_, response) => response.writeHead(200, { 'x-revision': 1, etag: '"1"' }).end('1'),
  lost: (_, response) => response.destroy(),
  freezes: () => {},
  proxy: (_, response) => response.writeHead(502).end('<h1>No upstream</h1>'),
  unknown: problem(504, 'timeout', { applied: 'unknown' }),
  refused: problem(503, 'quorum_unavailable', { applied: false }),
  plain: problem(504, 'timeout', {}),
  unsupported: problem(400, 'idempotency_unsupported', {}),
  expired: (request, response) => {
    const fields = { applied: false, clusterTimeMs: Date.now() + hourMs }
    problem(409, 'idempotency_key_expired', fields)(request, response)
  },
  missing: problem(404, 'not_found', { applied: false }),
  missingWithReceipt: problem(404, 'not_found', { applied: false, receipt: true }),
  conflictWithReceipt: problem(412, 'precondition_failed', { applied: false, receipt: true })
} satisfies Record<string, Handler>

type Reply = keyof typeof replies

/**
 * Touches a key at two nodes, which give these replies in turn, and then keep giving the last. Each attempt is described
 * by the number of its idempotency key, and by whether it is a first attempt.
 */
async function touch(t: TestContext, ask: Ask, script: readonly Reply[]) {
  const keys: string[] = []
  const attempts: string[] = []
  const handler: Handler = (request, response) => {
    // The nodes answer no probe, so one that holds a request is frozen.
    if (!request.url.startsWith('/kv')) return
    const reply = script[attempts.length] ?? script.at(-1) ?? 'done'
    const { 'idempotency-key': key, prefer = '' } = request.headers
    if (typeof key === 'string' && !keys.includes(key)) keys.push(key)
    const kind = prefer.includes('first-attempt') ? 'first' : 'repeat'
    attempts.push(typeof key === 'string' ? `${kind} ${keys.indexOf(key) + 1}` : 'no key')
    replies[reply](request, response)
  }
  await ask('connect', [
    (await startFakeNode(t, handler)).url,
    (await startFakeNode(t, handler)).url
  ])
  const result = await ask('touch', ['b', 'k'])
  for (const key of keys) assert.match(key, uuid7)
  return { result, attempts, keys }
}

function timeOf(key = ''): number {
  return Number.parseInt(key.replace('-', '').slice(0, 12), 16)
}

testEveryClient(
  'repeats a write with the same key until a node has its receipt',
  async (t, ask) => {
    for (const failure of ['lost', 'freezes', 'proxy', 'unknown'] as const) {
      const startMs = performance.now()
      const { result, attempts } = await touch(t, ask, ['refused', failure, 'refused', 'done'])
      has(result, { etag: '1' })
      assert.deepEqual(attempts, ['first 1', 'first 2', 'repeat 2', 'repeat 2'])
      assert.ok(
        performance.now() - startMs < 30_000,
        'a frozen node does not use up the time limit'
      )
    }
    assert.equal((await touch(t, ask, ['lost', 'missingWithReceipt'])).result, null)
    const { result } = await touch(t, ask, ['lost', 'conflictWithReceipt'])
    has(result, { error: 'precondition_failed', mayBeApplied: false })
  }
)

testEveryClient('reports the first error if a repeat gets no receipt', async (t, ask) => {
  for (const refusal of ['unsupported', 'expired', 'missing'] as const) {
    const { result, attempts } = await touch(t, ask, ['unknown', refusal])
    has(result, { error: 'timeout', mayBeApplied: true })
    assert.deepEqual(attempts, ['first 1', 'repeat 1'])
  }
  const startMs = performance.now()
  const { result, attempts } = await touch(t, ask, ['unknown', 'refused'])
  has(result, { error: 'timeout', mayBeApplied: true })
  assert.deepEqual(new Set(attempts.slice(1)), new Set(['repeat 1']))
  assert.ok(
    performance.now() - startMs < 30_000,
    'a cluster without a quorum does not use up the time limit'
  )
})

testEveryClient('does not repeat a write after the error of a plain bucket', async (t, ask) => {
  has(await touch(t, ask, ['plain']), { result: { mayBeApplied: true }, attempts: ['first 1'] })
})

testEveryClient(
  'takes over the time of the cluster, and then goes without a key',
  async (t, ask) => {
    const { keys } = await touch(t, ask, ['expired', 'done'])
    assert.ok(Math.abs(timeOf(keys[0]) - Date.now()) < 60_000)
    await ask('touch', ['b', 'k'])
    assert.equal(keys.length, 3)
    for (const key of keys.slice(1)) assert.ok(Math.abs(timeOf(key) - hourMs - Date.now()) < 60_000)
    const { result, attempts } = await touch(t, ask, ['expired', 'expired', 'lost'])
    has(result, { error: 'unreachable', mayBeApplied: true })
    assert.deepEqual(attempts, ['first 1', 'first 2', 'no key'])
  }
)
