import assert from 'node:assert/strict'
import { it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { dropBucket } from '../../../server/data/change-bucket.ts'
import { Ticket } from '../../../server/gateway/admission-ticket.ts'
import { Gateway } from '../../../server/gateway/gateway.ts'
import { gatewayApiOf } from '../../../server/node/node-api.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

/** Returns a cluster whose third node is paused, and has missed the drop of a bucket. */
async function withMissedDrop() {
  const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8 })
  assert.ok(await cluster.start())
  const node = cluster.nodeAt(2)
  const gateway = new Gateway(gatewayApiOf(node), 10)
  const value = { contentType: 'text/plain', meta: [], value: Buffer.from('old') }
  await cluster.settle(node.data.put('b', 'k', { ...value, w: 'all' }))
  cluster.nodes[2]?.pause()
  await cluster.time.advance(15_000)
  await cluster.settle(dropBucket(cluster.nodeAt(0), 'b'))
  const resumeAndAdmit = (operation: 'get' | 'put', isConnected = true) => {
    cluster.nodes[2]?.resume()
    const caller = { credential: null, address: '127.0.0.1', isConnected, describe: () => ({}) }
    return new Ticket(gateway, caller, operation).start(0)
  }
  const read = async () => (await node.data.get('b', 'k', { r: 1 })).state
  /** Like `cluster.settle`, but also turns the real event loop, on which the gateway batches its requests. */
  const settle = async <T>(result: Promise<T>) => {
    for (let ms = 0; ms < 3000; ms += 10) await setImmediate().then(() => cluster.time.advance(10))
    return cluster.settle(result, 1)
  }
  return { cluster, resumeAndAdmit, read, settle }
}

it('a node that was paused during a drop returns nothing of the bucket, even with r=1', async () => {
  const { resumeAndAdmit, read, settle } = await withMissedDrop()
  assert.equal(await settle(resumeAndAdmit('get').then(read)), 'none')
})

it('a node that is alone after its pause still answers with r=1', async () => {
  const { cluster, resumeAndAdmit, read, settle } = await withMissedDrop()
  for (const host of cluster.nodes.slice(0, 2)) host.crash()
  assert.equal(await settle(resumeAndAdmit('get').then(read)), 'found')
})

it('a write whose client has left is refused after the wait', async () => {
  const { cluster, resumeAndAdmit } = await withMissedDrop()
  await assert.rejects(cluster.settle(resumeAndAdmit('put', false)), /the client disconnected/)
})
