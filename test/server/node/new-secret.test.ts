import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { leavesPerPartition } from '../../../core/limits.ts'
import { deriveKeys } from '../../../core/secrets.ts'
import { MerkleTrees } from '../../../storage/merkle/merkle-trees.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

async function startCluster(): Promise<SimCluster> {
  const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8 })
  assert.ok(await cluster.start())
  const put = { contentType: 'text/plain', meta: [], value: Buffer.from('x'), w: 'all' } as const
  await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', put))
  return cluster
}

/** Makes a recount read each leaf by itself, as it does with full leaves. It then takes 40 seconds. */
function slowRecountsDown(t: TestContext, cluster: SimCluster): void {
  const leaves = Array.from({ length: leavesPerPartition }, (_, i) => ({ first: i, end: i + 1 }))
  t.mock.method(MerkleTrees.prototype, 'distrustedRanges', () => leaves)
  for (const { disk } of cluster.nodes) disk.scanStallMs = 5
}

function failedChecks(cluster: SimCluster, index: number): string[] {
  const checks = cluster.nodeAt(index).lifecycle.readiness()
  return checks.flatMap(({ name, ok }) => (ok ? [] : name))
}

test('a rolling change of the secret waits until the node has recounted its rows', async (t) => {
  const keys = await deriveKeys('anneal', 'new', 'simulated')
  const cluster = await startCluster()
  const [host] = cluster.nodes
  assert.ok(host)
  await cluster.settle(host.stop())
  host.keys = keys
  host.changeSettings([
    'cluster.secret=the new secret of this test',
    'cluster.previousSecret=simulated'
  ])
  slowRecountsDown(t, cluster)
  assert.ok(await cluster.start())
  await cluster.time.advance(15_000)
  const status = async () => (await cluster.settle(cluster.nodeAt(0).overview.collect())).overview
  assert.deepEqual(failedChecks(cluster, 0), ['trees'])
  const { health, tolerance, findings } = await status()
  assert.equal(health.state, 'degraded')
  assert.match(health.summary, /n1 is not ready: trees: recounting the rows of \d partitions/)
  assert.match(tolerance.summary, /cannot safely lose any node/)
  assert.match(findings[0]?.advice ?? '', /^wait/)
  assert.equal((await cluster.settle(cluster.nodeAt(0).data.get('b', 'k', {}))).state, 'found')

  await cluster.time.advance(40_000)
  assert.deepEqual(failedChecks(cluster, 0), [])
  assert.notEqual((await status()).health.state, 'degraded')
  cluster.nodeAt(0).trees.of(0).distrusted.add(0)
  assert.deepEqual(failedChecks(cluster, 0), [], 'a later recount of a damaged leaf')
})

test('nodes that all recount at once, as after a power cut, are ready meanwhile', async (t) => {
  const cluster = await startCluster()
  for (const host of cluster.nodes) host.crash()
  slowRecountsDown(t, cluster)
  assert.ok(await cluster.start())
  assert.equal(cluster.nodeAt(0).keeper.isReady(7), false)
  assert.deepEqual(failedChecks(cluster, 0), [])
})
