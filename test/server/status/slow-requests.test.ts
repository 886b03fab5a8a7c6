import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Role } from '../../../server/cluster/access/permissions.ts'
import { SlowRequests, visibleSlowRequests } from '../../../server/status/collect/slow-requests.ts'

const common = { node: 'n1', requestId: '1', operation: 'batch', status: 200, durationMs: 600 }
const slow = (ms: number, token: string, ...buckets: string[]) => ({
  ...common,
  at: new Date(ms).toISOString(),
  token,
  buckets,
  waitedFor: null,
  traceId: null
})

test('a token sees only its buckets, and other tokens only if it may list them', () => {
  const all = [slow(1, 'shop', 'cart'), slow(2, 'root', 'cart', 'pay'), slow(3, 'bank', 'pay')]
  const seenBy = (role: Role, pattern: string) =>
    visibleSlowRequests(all, { name: 'shop', role, buckets: [pattern], expiresAtMs: 0 }).map(
      ({ token, buckets }) => `${token} ${buckets}`
    )
  assert.deepEqual(seenBy('admin', '*'), ['bank pay', 'root cart,pay', 'shop cart'])
  assert.deepEqual(seenBy('write', '*'), ['null pay', 'null cart,pay', 'shop cart'])
  assert.deepEqual(seenBy('admin', 'car*'), ['null cart', 'shop cart'])
})

test('a node keeps its last hundred slow requests', () => {
  const requests = new SlowRequests()
  for (let ms = 0; ms < 150; ms++) requests.add(slow(ms, 'shop'))
  assert.equal(requests.recent.length, 100)
  assert.deepEqual(requests.recent[0], slow(50, 'shop'))
})
