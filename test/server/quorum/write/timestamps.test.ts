import assert from 'node:assert/strict'
import { it } from 'node:test'
import { changeBucket } from '../../../../server/data/change-bucket.ts'
import { SimCluster, type SimClusterOptions } from '../../../simulator/world/sim-cluster.ts'

const putOf = (text: string) => ({ contentType: 'text/plain', meta: [], value: Buffer.from(text) })

async function lwwCluster(options: Partial<SimClusterOptions> = {}): Promise<SimCluster> {
  const settings = ['hints.enabled=false', 'repair.enabled=false']
  const cluster = new SimCluster({ seed: 1, nodes: 3, settings, ...options })
  assert.ok(await cluster.start())
  const properties = { type: 'lww', ttlSeconds: null, r: null, w: null } as const
  await cluster.settle(changeBucket(cluster.nodeAt(0), 'b', properties))
  await cluster.time.advance(3000)
  return cluster
}

async function valueOnAll(cluster: SimCluster, key: string): Promise<string> {
  const { siblings } = await cluster.settle(cluster.nodeAt(0).data.get('b', key, { r: 'all' }))
  return siblings.map(({ value }) => String(value)).join()
}

it('a later write wins over a hot key, through a replica that missed its writes', async () => {
  const cluster = await lwwCluster()
  for (const other of ['n1', 'n2']) cluster.network.cut('n3', other)
  const { data } = cluster.nodeAt(0)
  const burst = Array.from({ length: 500 }, () => data.put('b', 'hot', putOf('old')))
  await cluster.settle(Promise.all(burst))
  await cluster.settle(cluster.nodeAt(2).data.put('b', 'hot', { ...putOf('new'), w: 1 }))
  cluster.network.healAll()
  assert.equal(await valueOnAll(cluster, 'hot'), 'new')
})

it('the later of two writes through different nodes wins, however fast they are', async () => {
  const cluster = await lwwCluster({ diskMs: { min: 0.01, max: 0.01 } })
  for (let i = 0; i < 6; i++) {
    const put = (at: number, text: string) =>
      cluster.nodeAt(at % 3).data.put('b', `k${i}`, { ...putOf(text), w: 1 })
    await cluster.settle(put(i, 'first').then(() => put(i + 1, 'second')))
    assert.equal(await valueOnAll(cluster, `k${i}`), 'second')
  }
})

it('a version from a clock that is ahead is not shown as modified in the future', async () => {
  const cluster = await lwwCluster()
  cluster.nodes[0]?.skewTime(3_600_000)
  await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', { ...putOf('x'), w: 'all' }))
  const { data, clock } = cluster.nodeAt(1)
  const { siblings } = await cluster.settle(data.get('b', 'k', {}))
  assert.equal(siblings.length, 1)
  assert.ok(siblings.every(({ timeMs }) => timeMs <= clock.now()))
})
