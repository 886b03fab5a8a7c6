import assert from 'node:assert/strict'
import { test } from 'node:test'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import { Watcher } from '../../simulator/workload/watcher.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

const text = (value: string) => ({ value: Buffer.from(value), contentType: 'text/plain', meta: [] })

/** Writes the key `b/k`. `node` is not its proposer. */
async function start(value: string, settings: readonly string[] = []) {
  const cluster = new SimCluster({ seed: 1, nodes: 3, settings })
  assert.ok(await cluster.start())
  await cluster.settle(changeBucket(cluster.nodeAt(0), 'b', { type: 'consistent', ttlSeconds: 60 }))
  const reply = await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', text(value)))
  const proposer = cluster.nodes.find(({ id }) => id === reply.coordinator)
  const other = cluster.nodes.find((one) => one !== proposer)
  assert.ok(proposer && other?.node)
  const { node } = other
  return {
    cluster,
    reply,
    proposer,
    other,
    node,
    get: () => cluster.settle(node.data.get('b', 'k', {}))
  }
}

test("only the proposer's clock ends the bucket's time to live", async () => {
  const { cluster, other, get } = await start('v')
  other.skewTime(120_000)
  assert.equal((await get()).state, 'found')
  await cluster.time.advance(61_000)
  assert.notEqual((await get()).state, 'found')
})

test('the ETag stays when a later term writes the value back, and a watch sees no change', async () => {
  const { cluster, reply, proposer, node, get } = await start('v')
  const watcher = new Watcher('b')
  watcher.connect(node)
  assert.ok(await cluster.time.runUntil(() => watcher.isSynced, 10_000))
  const [before] = (await get()).siblings
  proposer.crash()
  const { siblings, etag } = await get()
  assert.notEqual(siblings[0]?.acceptance?.ballot, before?.acceptance?.ballot)
  assert.equal(etag, reply.etag)
  await cluster.time.advance(2000)
  await cluster.settle(node.data.delete('b', 'k', { conditions: { ifMatch: etag } }))
  await cluster.time.advance(5000)
  assert.deepEqual(
    watcher.events.filter((event) => 'key' in event).map(({ type }) => type),
    ['put', 'delete']
  )
})

test('a write whose client has left is not applied', async () => {
  const { cluster, reply, node, get } = await start('1')
  const stillWanted = () => Promise.reject(new Error('gone'))
  await assert.rejects(cluster.settle(node.data.increment('b', 'k', { by: 1n, stillWanted })), {
    details: { applied: false }
  })
  assert.equal((await get()).etag, reply.etag)
})

test('reads of a large value take turns within the memory limit', async () => {
  const [size, limit] = [300_000, 1_048_576]
  const { cluster, node } = await start('x'.repeat(size), [
    `limits.maxInFlightBytes=${limit}`,
    `limits.maxValueBytes=${size}`
  ])
  const reads = Promise.all(Array.from({ length: 20 }, () => node.data.get('b', 'k', {})))
  assert.ok(await cluster.time.runUntil(() => node.memory.clients.waiting >= 10, 1000))
  assert.ok(node.memory.clients.used <= limit + size)
  for (const { siblings } of await cluster.settle(reads))
    assert.equal(siblings[0]?.value?.length, size)
  assert.equal(node.memory.clients.used, 0)
})

test('a restore from quarantine is a new revision, and never replaces a value', async () => {
  const { cluster, node, get } = await start('old')
  const [version] = (await get()).siblings
  assert.ok(version)
  const restore = async () => {
    const entry = {
      key: node.data.checkKey('b', 'k'),
      version,
      reason: 'test',
      from: node.id,
      sinceMs: 1
    }
    await node.store.changeSystemRows(node.replica.quarantine.add([entry]))
    await node.quarantine.restore((await node.quarantine.list(1))[0]?.id ?? '')
  }
  await cluster.settle(node.data.put('b', 'k', text('new')))
  await assert.rejects(cluster.settle(restore()), { code: 'precondition_failed' })
  const deleted = await cluster.settle(node.data.delete('b', 'k', {}))
  await cluster.settle(restore())
  const { siblings, etag } = await get()
  assert.equal(String(siblings[0]?.value), 'old')
  assert.ok(BigInt(etag) > BigInt(deleted.etag))
  await cluster.settle(restore())
  assert.equal((await get()).etag, etag)
})

test('the first scan of a watch shows a key as a get does', async () => {
  const { cluster, node, get } = await start('v')
  await cluster.time.advance(1000)
  const watcher = new Watcher('b')
  watcher.connect(node)
  assert.ok(await cluster.time.runUntil(() => watcher.isSynced, 10_000))
  const [event] = watcher.events
  assert.ok(event?.type === 'put')
  const { revision, context } = await get()
  assert.deepEqual([event.view.revision, event.view.context], [revision, context])
})
