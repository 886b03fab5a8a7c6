import assert from 'node:assert/strict'
import { it } from 'node:test'
import { SimCluster } from '../../../simulator/world/sim-cluster.ts'

const put = { contentType: 'text/plain', meta: [] }

it('a write on a node with an old disk does not return deleted versions', async () => {
  const settings = ['repair.intervalMs=1000', 'tombstones.graceMs=0', 'hints.enabled=false']
  const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8, settings })
  assert.equal(await cluster.start(), true)
  const [first, , third] = cluster.nodes
  assert.ok(first && third)
  const { data } = cluster.nodeAt(0)
  await cluster.settle(data.put('b', 'k', { ...put, value: Buffer.from('deleted'), w: 'all' }))
  await cluster.time.advance(10_000)
  const old = third.disk.copy()
  await cluster.settle(data.delete('b', 'k', {}))
  const isCollected = () => cluster.nodes.every(({ disk }) => disk.rowsOf('o').length === 0)
  assert.equal(await cluster.time.runUntil(isCollected, 60_000), true)
  await cluster.settle(third.stop())
  third.replaceDisk(old)
  void third.start()
  const isBack = () => third.node?.lifecycle.isReady === true && third.node.peers.isUp(first.id)
  assert.equal(await cluster.time.runUntil(isBack, 60_000), true)
  const request = { ...put, value: Buffer.from('new'), returnObject: true }
  const { view } = await cluster.settle(cluster.nodeAt(2).data.put('b', 'k', request))
  assert.deepEqual(
    view?.siblings.map(({ value }) => String(value)),
    ['new']
  )
})

it('the wait after a start counts against the timeout of a write', async (t) => {
  const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8 })
  assert.equal(await cluster.start(), true)
  const { data, replica, timers } = cluster.nodeAt(0)
  t.mock.method(
    replica.standings,
    'startupWait',
    () => new Promise<void>((end) => timers.set(end, 500))
  )
  const request = { ...put, value: Buffer.from('new'), returnObject: true, timeoutMs: 100 }
  await assert.rejects(cluster.settle(data.put('b', 'k', request)), {
    code: 'timeout',
    details: { stored: false }
  })
})
