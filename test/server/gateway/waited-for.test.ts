import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { RequestOptions } from '../../../server/data/data-request.ts'
import { Ticket } from '../../../server/gateway/admission-ticket.ts'
import { Gateway } from '../../../server/gateway/gateway.ts'
import type { Node } from '../../../server/node/node.ts'
import { gatewayApiOf } from '../../../server/node/node-api.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

const body = { value: Buffer.from('x'), contentType: 'text/plain', meta: [] }

/** Starts a cluster in which the bucket `c` is consistent. Returns the replicas of the key `k` in a bucket, and the other nodes. */
async function started(bucket: 'b' | 'c', nodes = 3) {
  const cluster = new SimCluster({
    seed: 1,
    nodes,
    partitions: 8,
    settings: ['log.slowRequestMs=40']
  })
  assert.ok(await cluster.start())
  const first = cluster.nodeAt(0)
  await cluster.settle(changeBucket(first, 'c', { type: 'consistent' }))
  await cluster.time.advance(5000)
  await cluster.settle(first.data.put(bucket, 'k', body))
  await cluster.time.advance(100)
  const ids = first.cluster.ring.replicas(first.partitionOf(first.data.checkKey(bucket, 'k')))
  const hosts = [
    ...ids.flatMap((id) => cluster.nodes.filter((one) => one.id === id)),
    ...cluster.nodes.filter(({ id }) => !ids.includes(id))
  ]
  const host = (index: number) => hosts[index] ?? assert.fail()
  const gateways = new Map<Node, Gateway>()
  /** Sends a request through the gateway of a node, and returns what the record of the slow request names. */
  const waitedFor = async (
    index: number,
    send: (node: Node, options: RequestOptions) => Promise<unknown>
  ) => {
    const node = host(index).node ?? assert.fail()
    const caller = {
      credential: null,
      address: '127.0.0.1',
      isConnected: true,
      describe: () => ({})
    }
    const gateway = gateways.getOrInsertComputed(node, () => new Gateway(gatewayApiOf(node), 10))
    const ticket = new Ticket(gateway, caller, 'put')
    await Promise.all([ticket.start(0), setImmediate()])
    await cluster.settle(send(node, { trace: ticket }))
    ticket.finish(200)
    return node.overview.slowRequests.recent.at(-1)?.waitedFor
  }
  return { cluster, host, waitedFor }
}

test("a write names the replica that it needed, or its node's disk", async () => {
  const { host, waitedFor } = await started('b')
  const put = (node: Node, options: RequestOptions) =>
    node.data.put('b', 'k', { ...body, ...options, w: 'all' })
  host(2).disk.stallMs = 300
  assert.equal(await waitedFor(0, put), host(2).id)
  host(2).disk.stallMs = 0
  host(0).disk.stallMs = 300
  assert.equal(await waitedFor(0, put), `the disk of ${host(0).id}`)
})

test('a forwarded write names the silent coordinator, and not the one that took over', async () => {
  const named = []
  for (const frozen of [0, 1, 2]) {
    const { host, waitedFor } = await started('b', 4)
    host(frozen).pause()
    const cause = await waitedFor(3, (node, options) =>
      node.data.put('b', 'k', { ...body, ...options })
    )
    if (cause !== undefined) named.push(cause === host(frozen).id)
  }
  assert.deepEqual(named, [true])
})

test('a forwarded command names what its proposer has waited for', async () => {
  const { host, waitedFor } = await started('c')
  host(2).pause()
  const cause = await waitedFor(1, (node, options) => node.data.get('c', 'k', options))
  assert.equal(cause, `${host(0).id}, which waited for ${host(2).id}`)
})

test('a request during which its node was paused names the pause', async () => {
  const { cluster, host, waitedFor } = await started('b')
  const cause = await waitedFor(0, (node, options) => {
    const reading = node.data.get('b', 'k', options)
    host(0).pause()
    cluster.time.schedule(() => host(0).resume(), 3000)
    return reading
  })
  assert.equal(cause, `a pause of ${host(0).id}`)
})

test('a read that times out names the silent replica, also in its error', async () => {
  const { host, waitedFor } = await started('b')
  host(2).pause()
  const message = new RegExp(`within 300 ms \\(no answer from ${host(2).id}\\)$`)
  const cause = await waitedFor(0, (node, options) =>
    assert.rejects(node.data.get('b', 'k', { ...options, r: 'all', timeoutMs: 300 }), { message })
  )
  assert.equal(cause, host(2).id)
})
