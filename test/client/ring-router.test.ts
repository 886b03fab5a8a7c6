import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { Answer } from '../../client/answer.ts'
import { RingRouter } from '../../client/ring-router.ts'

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

/** Returns a router that has fetched the ring from the member `source`. The address `foreign` belongs to another cluster. */
async function routerFor(given: string, isForced: boolean, source: string, foreign = '') {
  const router = new RingRouter([given], isForced ? 'always' : 'auto', {
    fetchRing: async (node) => answerOf(node, { 'x-coordinator': source }, ring),
    identify: async (node) =>
      answerOf(node, {
        'x-cluster-id': node === foreign ? 'other' : 'c',
        'x-coordinator': new URL(node).hostname
      })
  })
  router.learnFrom(answerOf(given, { 'x-ring-version': 'v1' }))
  while (router.version !== 'v1') await setImmediate()
  return router
}

/** Waits until the router has checked an address other than the given one. All checks end in the same tick. */
async function replicasOf(router: RingRouter, given: string): Promise<readonly string[]> {
  while (router.chooseReplicas('b', 'k').every((url) => url === given)) await setImmediate()
  return router.chooseReplicas('b', 'k')
}

test('a client stays in the region of its first node', async () => {
  const router = await routerFor('http://w2:8801', false, 'w2')
  const west = ['http://w1:8801', 'http://w2:8801']
  assert.deepEqual(await replicasOf(router, 'http://w2:8801'), west)
  assert.deepEqual(router.members, west)
})

test('the shared port of a host is no proxy', async () => {
  const router = await routerFor('http://e1:8801', false, 'e1')
  assert.deepEqual(await replicasOf(router, ''), ['http://e1:8811', 'http://e2:8801'])
})

test('a forced client routes past a proxy, in the region that answered and with its scheme', async () => {
  const router = await routerFor('https://proxy', true, 'w1')
  assert.deepEqual(await replicasOf(router, ''), ['https://w1:8801', 'https://w2:8801'])
})

test('a forced client avoids an address at which another cluster answers', async () => {
  const router = await routerFor('http://proxy', true, 'w1', 'http://w1:8801')
  assert.deepEqual(await replicasOf(router, ''), ['http://w2:8801'])
})

test('a replica that is cut off gets no calls', async () => {
  const router = new RingRouter(['http://proxy'], 'always', {
    fetchRing: async (node) => answerOf(node, { 'x-coordinator': 'w1' }, ring),
    async identify(node) {
      const id = new URL(node).hostname
      const answer = answerOf(node, { 'x-cluster-id': 'c', 'x-coordinator': id })
      return new Answer(node, { ...answer, status: id === 'w1' ? 503 : 200 })
    }
  })
  router.learnFrom(answerOf('http://proxy', { 'x-ring-version': 'v1' }))
  assert.deepEqual(await replicasOf(router, ''), ['http://w2:8801'])
})

test('an address that has never answered is checked again soon, and then ever more rarely', async (t) => {
  let seconds = 0
  t.mock.method(performance, 'now', () => seconds * 1000)
  const checkedAt: number[] = []
  const router = new RingRouter(['http://w2:8801'], 'auto', {
    fetchRing: async (node) => answerOf(node, {}, ring),
    async identify() {
      checkedAt.push(seconds)
      throw new Error('the node is down')
    }
  })
  router.learnFrom(answerOf('http://w2:8801', { 'x-ring-version': 'v1' }))
  while (seconds < 2000) {
    router.chooseReplicas('b', 'k')
    await setImmediate()
    if (checkedAt.length > 0) seconds++
  }
  assert.deepEqual(checkedAt, [0, 2, 6, 14, 30, 62, 126, 254, 510, 1022, 1622])
})
