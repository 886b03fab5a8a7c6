import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { Node } from '../../../server/node/node.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

const healing = ['repair.intervalMs=1000', 'storage.rowCacheBytes=0']

async function startCluster(nodes: number, more: string): Promise<SimCluster> {
  const settings = [...healing, more]
  const cluster = new SimCluster({ seed: 1, nodes, partitions: 8, settings })
  assert.equal(await cluster.start(), true)
  return cluster
}

async function write(cluster: SimCluster, text: string): Promise<void> {
  const options = { contentType: 'text/plain', meta: [], value: Buffer.from(text) }
  await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', options))
}

async function valuesIn(cluster: SimCluster): Promise<string[]> {
  const { siblings } = await cluster.settle(cluster.nodeAt(0).data.get('b', 'k', { r: 2 }))
  return siblings.map(({ value }) => String(value)).sort()
}

/** Marks every partition as damaged. */
function findDamage({ replica }: Node): void {
  for (let partition = 0; partition < 8; partition++) replica.watermarks.markDamaged(partition)
}

it('a replica that silently lost a row accepts a write while another one is down', async () => {
  const cluster = await startCluster(3, 'hints.enabled=false')
  const [, second, third] = cluster.nodes
  assert.ok(second && third)
  const { peers } = cluster.nodeAt(0)
  await write(cluster, 'one')
  await cluster.time.advance(20_000)
  third.crash()
  assert.equal(await cluster.time.runUntil(() => !peers.isUp(third.id), 60_000), true)
  assert.equal(second.disk.tamper('forget'), true)
  await write(cluster, 'two')
  assert.deepEqual(await valuesIn(cluster), ['one', 'two'])
})

it('a silently lost row and a damaged replica do not outvote the last copy', async () => {
  const cluster = await startCluster(2, 'replication.n=2')
  await write(cluster, 'one')
  await cluster.time.advance(20_000)
  findDamage(cluster.nodeAt(0))
  assert.equal(cluster.nodes[1]?.disk.tamper('forget'), true)
  await write(cluster, 'two')
  assert.deepEqual(await valuesIn(cluster), ['one', 'two'])
})

it('a row lost in a crash and a damaged replica do not outvote the last copy', async () => {
  const cluster = await startCluster(2, 'replication.n=2')
  const [, second] = cluster.nodes
  assert.ok(second)
  await write(cluster, 'one')
  await cluster.time.advance(20_000)
  second.crash()
  assert.equal(second.disk.tamper('forget'), true)
  findDamage(cluster.nodeAt(0))
  void second.start()
  assert.equal(await cluster.untilReady(60_000), true)
  await cluster.time.advance(20_000)
  assert.deepEqual(await valuesIn(cluster), ['one'])
})
