import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimCluster } from '../../../simulator/world/sim-cluster.ts'

const body = { value: Buffer.from('x'), contentType: 'text/plain', meta: [], w: 'all' } as const

test('the reads of cached keys in one tick all ask the same peer', async () => {
  const settings = ['repair.enabled=false', 'readRepair.mode=off']
  const cluster = new SimCluster({ seed: 1, nodes: 3, settings })
  assert.ok(await cluster.start())
  const { data, peers } = cluster.nodeAt(0)
  const keys = Array.from({ length: 32 }, (_, i) => `key-${i}`)
  await cluster.settle(Promise.all(keys.map((key) => data.put('b', key, body))))

  await cluster.settle(Promise.all(keys.map((key) => data.get('b', key, { r: 'quorum' }))))

  const readsByPeer = [...peers.traffic.byPeer.values()].map(
    ({ byCause }) => byCause.get('read')?.requests ?? 0
  )
  assert.equal(Math.max(...readsByPeer), keys.length)
})

test('a read whose quorum has no replica to ask fails at once', async () => {
  const settings = ['replication.regions=eu=3,us=3', 'repair.enabled=false']
  const regions = ['eu', 'eu', 'eu', 'us']
  const cluster = new SimCluster({ seed: 1, nodes: 3, spares: 1, regions, settings })
  await cluster.start(15_000)
  const spare = cluster.nodes[3]
  assert.ok(spare !== undefined)
  spare.isAbsent = false
  void spare.start()
  await cluster.untilReady(15_000)

  const reading = cluster.nodeAt(3).data.get('b', 'k', { r: 'local_quorum' })

  await cluster.settle(assert.rejects(reading, { code: 'quorum_unavailable' }))
})

test('reads that have no time left do not keep later ones from being forwarded', async () => {
  const settings = ['repair.enabled=false', 'readRepair.mode=off']
  const cluster = new SimCluster({ seed: 1, nodes: 4, settings })
  assert.ok(await cluster.start())
  const { data, peers } = cluster.nodeAt(0)
  const keys = Array.from({ length: 40 }, (_, i) => `key-${i}`)
  for (const key of keys)
    await cluster.settle(Promise.allSettled([data.get('b', key, { timeoutMs: 0 })]))
  const kinds = new Set<string>()
  const request = peers.request.bind(peers)
  peers.request = (id, channel, body, ...rest) => {
    kinds.add(body.kind)
    request(id, channel, body, ...rest)
  }

  await cluster.settle(Promise.all(keys.map((key) => data.get('b', key, {}))))

  assert.ok(kinds.has('coordinateRead'))
})

test('a read counts only the replicas whose answers are in its result', async () => {
  const settings = ['repair.enabled=false', 'readRepair.mode=sync', 'readRepair.probability=1']
  const cluster = new SimCluster({ seed: 1, nodes: 3, settings })
  assert.ok(await cluster.start())
  const { data } = cluster.nodeAt(0)
  await cluster.settle(data.put('b', 'k', body))

  // The read waits for the other replicas only in order to repair them.
  const { answered, asked } = await cluster.settle(data.get('b', 'k', { r: 1 }))

  assert.deepEqual({ answered, asked }, { answered: 1, asked: 3 })
})
