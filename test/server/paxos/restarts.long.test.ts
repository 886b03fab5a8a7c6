import assert from 'node:assert/strict'
import { after, before, beforeEach, type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import type { ServerProcess } from '../../processes/harness/server-process.ts'
import { describe, send, sendJson } from '../../support/http-request.ts'

/** The confirmed value of each counter. There are enough of them for every node to be a proposer. */
const counts = Array<number>(24).fill(0)
let cluster: ClusterProcess

before(async () => {
  cluster = await ClusterProcess.start({ partitions: 256 })
  await sendJson(cluster.node(1).url, 'PUT', '/buckets/c', { type: 'consistent' })
})
after(() => cluster.stop())

beforeEach(async () => {
  for (const node of cluster.nodes) if (!node.isRunning) node.spawn()
  await cluster.settled()
  for (const node of cluster.nodes) {
    await node.until('voting', async () =>
      (await send(node.url, 'GET', '/readyz?verbose')).text.includes('in all partitions')
    )
  }
  await Promise.all(counts.map((_, key) => increment(cluster.node(1), key)))
})

async function increment({ url }: ServerProcess, key: number): Promise<void> {
  const received = await send(url, 'POST', `/kv/c/${key}/increment`)
  counts[key] = (counts[key] ?? 0) + 1
  assert.equal(received.text, String(counts[key]), describe(received))
}

/** Waits until every counter can be read and incremented, and reports how long that took. */
async function servesAgain(t: TestContext, node: ServerProcess): Promise<void> {
  const sinceMs = performance.now()
  const serves = async (key: number) => {
    await node.until(
      'serving',
      async () => (await send(node.url, 'GET', `/kv/c/${key}`)).status < 500
    )
    await increment(node, key)
  }
  await Promise.all(counts.map((_, key) => serves(key)))
  t.diagnostic(`all keys were written after ${Math.round(performance.now() - sinceMs)} ms`)
}

test('a rolling restart fails no request', async (t) => {
  let inService = cluster.nodes
  let [requests, slowestMs] = [0, 0]
  const load = async (key: number) => {
    for (let node = inService[0]; node; node = inService[++requests % inService.length]) {
      const sentMs = performance.now()
      await increment(node, key)
      slowestMs = Math.max(slowestMs, performance.now() - sentMs)
      await sleep(key * 4)
    }
  }
  const clients = Promise.allSettled(counts.map((_, key) => load(key)))
  try {
    for (const node of cluster.nodes) {
      // Like a load balancer, the clients send no new request to a node that is not ready.
      inService = cluster.others(node)
      assert.equal(await node.end('SIGTERM'), 0)
      await node.start()
    }
  } finally {
    inService = []
  }
  assert.deepEqual(
    (await clients).filter(({ status }) => status === 'rejected'),
    []
  )
  t.diagnostic(`the slowest of ${requests} requests took ${Math.round(slowestMs)} ms`)
})

test('another replica takes over from a proposer that is killed', async (t) => {
  cluster.node(3).signal('SIGKILL')
  await servesAgain(t, cluster.node(1))
  await cluster.node(3).ended
})

test('with one node dead, the keys return after a second has restarted', async (t) => {
  await cluster.node(3).end('SIGKILL')
  await servesAgain(t, cluster.node(1))
  await cluster.node(2).end('SIGTERM')
  cluster.node(2).spawn()
  await servesAgain(t, cluster.node(1))
})

test('after all nodes are killed, a bare majority has every confirmed write', async (t) => {
  await Promise.all(cluster.nodes.map((node) => node.end('SIGKILL')))
  const [second, third] = [cluster.node(2), cluster.node(3)]
  second.spawn()
  third.spawn()
  await third.until('listening', async () => (await third.readiness()) !== 0)
  await servesAgain(t, third)
})
