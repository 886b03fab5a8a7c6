import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RestartedCluster } from './restarted-cluster.ts'

test('restarts without a write leave nothing behind', async () => {
  const cluster = await RestartedCluster.open()
  await cluster.put('key')
  await cluster.restart(1, { write: false })
  const afterOne = [cluster.entries, cluster.storedBytes]
  await cluster.restart(20, { write: false })
  assert.deepEqual([cluster.entries, cluster.storedBytes], afterOne)
})

test('a sole node archives its incarnations and collects their tombstones', async () => {
  const cluster = await RestartedCluster.open(1)
  await cluster.put('first')
  const { incarnation } = cluster.nodeAt(0).store.dotGenerator
  await cluster.time.advance(5000)
  await cluster.restart(50, { write: true })
  assert.ok(cluster.entries < 20, `${cluster.entries} entries`)
  await cluster.restart(1, { write: false })
  assert.equal(cluster.nodeAt(0).replica.watermarks.reports.upTo(incarnation), Infinity)
  for (const key of ['first', '0', '49']) await cluster.deleteAndCollect(key)
})

test('an old disk cannot resurrect a value of an archived incarnation, and its new writes survive', async () => {
  const cluster = await RestartedCluster.open()
  await cluster.put('deleted')
  await cluster.settle(cluster.last.stop())
  const oldDisk = cluster.last.disk.copy()
  await cluster.startLast()
  await cluster.deleteAndCollect('deleted')
  await cluster.restart(36, { write: true })
  assert.ok(cluster.entries < 22, `${cluster.entries} entries`)
  for (const node of cluster.nodes) node.crash()
  cluster.last.replaceDisk(oldDisk)
  assert.equal(await cluster.start(), true)
  await cluster.put('new')
  await cluster.time.advance(60_000)
  assert.equal(await cluster.stateOf('deleted'), 'none')
  assert.equal(cluster.nodeAt(2).replica.ingest.counters.resurrections, 1)
  for (const key of ['new', '0']) await cluster.deleteAndCollect(key)
})

test('a tombstone is collected even if its incarnation lost its disk before reporting', async () => {
  const cluster = await RestartedCluster.open()
  await cluster.time.advance(5000)
  await cluster.put('key')
  const { incarnation } = cluster.nodeAt(2).store.dotGenerator
  cluster.last.crash()
  cluster.last.replaceDisk(new Map())
  await cluster.startLast()
  await cluster.time.advance(20_000)
  assert.equal(cluster.nodeAt(0).replica.watermarks.reports.upTo(incarnation), null)
  await cluster.deleteAndCollect('key')
})
