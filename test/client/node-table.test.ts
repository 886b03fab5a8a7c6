import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { Answer } from '../../client/answer.ts'
import { NodeTable, type RoutingMode } from '../../client/node-table.ts'

const members = [
  { id: 'e1', http: 'e1:8811', shared: 'e1:8801', region: 'east' },
  { id: 'w1', http: 'w1:8801', region: 'west' },
  { id: 'e2', http: 'e2:8801', region: 'east' },
  { id: 'w2', http: 'w2:8801', region: 'west' }
]
const ring = { version: 'v1', cluster: 'c', members, partitions: [[0, 1, 2, 3]] }

function answerOf(node: string, headers: Record<string, string>, body: object = {}): Answer {
  const response = { status: 200, body: Buffer.from(JSON.stringify(body)) }
  return new Answer(node, { ...response, headers: new Map(Object.entries(headers)) })
}

/** Returns a table that has fetched the ring from the member `source`. The address `foreign` belongs to another cluster. */
async function tableFor(given: readonly string[], mode: RoutingMode, source: string, foreign = '') {
  const table = new NodeTable(given, mode, {
    fetchRing: async (node) => answerOf(node, { 'x-coordinator': source }, ring),
    identify: async (node) =>
      answerOf(node, {
        'x-cluster-id': node === foreign ? 'other' : 'c',
        'x-coordinator': new URL(node).hostname
      })
  })
  await learnRing(table)
  return table
}

/** Makes the table fetch the ring. Its requests are answered within this tick. */
function learnRing(table: NodeTable): Promise<void> {
  table.learnFrom(answerOf(table.order(null)[0] ?? '', { 'x-ring-version': 'v1' }))
  return setImmediate()
}

const [e1, e2, w1, w2] = [
  'http://e1:8811',
  'http://e2:8801',
  'http://w1:8801',
  'http://w2:8801'
] as const

test('the order is replicas, given nodes at home, members, other regions and avoided nodes', async () => {
  const table = await tableFor([w2, e2], 'auto', 'e2')
  assert.deepEqual(table.order(0), [w1, w2, e2])
  assert.deepEqual(table.order(null), [w2, w1, e2])
  table.avoid(w2)
  assert.deepEqual(table.order(null), [w1, e2, w2])
  table.avoid(w1)
  table.avoid(e2)
  assert.deepEqual(table.order(0), [w2, e2])
  table.avoid(w2)
  assert.deepEqual(table.order(0), [e2, w2])
})

test('the shared port of a host is no proxy', async () => {
  const table = await tableFor(['http://e1:8801'], 'auto', 'e1')
  assert.deepEqual(table.order(0), [e1, e2, 'http://e1:8801'])
})

test('a forced client routes past a proxy, in the region that answered and with its scheme', async () => {
  const table = await tableFor(['https://proxy'], 'always', 'w1')
  assert.deepEqual(table.order(0), ['https://w1:8801', 'https://w2:8801', 'https://proxy'])
})

test('a forced client avoids an address at which another cluster answers', async () => {
  const table = await tableFor(['http://proxy'], 'always', 'w1', w1)
  assert.deepEqual(table.order(0), [w2, 'http://proxy'])
})

test('a replica that is cut off comes after the usable nodes, and before those that have failed', async () => {
  const table = new NodeTable(['http://proxy'], 'always', {
    fetchRing: async (node) => answerOf(node, { 'x-coordinator': 'w1' }, ring),
    async identify(node) {
      const id = new URL(node).hostname
      const answer = answerOf(node, { 'x-cluster-id': 'c', 'x-coordinator': id })
      return new Answer(node, { ...answer, status: id === 'w1' ? 503 : 200 })
    }
  })
  await learnRing(table)
  assert.deepEqual(table.order(0), [w2, 'http://proxy', 'http://w1:8801'])
  table.avoid(w2)
  table.avoid('http://proxy')
  assert.deepEqual(table.order(0), ['http://w1:8801', 'http://proxy'])
})

test('an address that has never answered is checked again soon, and then ever more rarely', async (t) => {
  let seconds = 0
  t.mock.method(performance, 'now', () => seconds * 1000)
  const checkedAt: number[] = []
  const table = new NodeTable([w2], 'auto', {
    fetchRing: async (node) => answerOf(node, {}, ring),
    async identify() {
      checkedAt.push(seconds)
      throw new Error('the node is down')
    }
  })
  await learnRing(table)
  for (; seconds < 2000; seconds++) {
    table.startChecks()
    await setImmediate()
  }
  assert.deepEqual(checkedAt, [0, 2, 6, 14, 30, 62, 126, 254, 510, 1022, 1622])
})
