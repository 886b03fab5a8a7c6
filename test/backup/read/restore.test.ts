import assert from 'node:assert/strict'
import { test } from 'node:test'
import { OperatedCluster } from '../../server/membership/operated-cluster.ts'
import { Watcher } from '../../simulator/workload/watcher.ts'
import { create, succeed, temporaryTarget } from '../backed-up-cluster.ts'

test('a new cluster gets every key of a backup', async (t) => {
  const [lost, target] = [await OperatedCluster.start({ keys: 5 }), temporaryTarget(t)]
  await create(lost, { target })
  const cluster = await OperatedCluster.start({ seed: 2, keys: 0 })
  await succeed(cluster, cluster.node('n1').backup.jobs.restore({ target }))
  for (const key of lost.keys) {
    const { siblings } = await cluster.sim.settle(cluster.node('n2').data.get('b', key, {}))
    assert.deepEqual(
      siblings.map(({ value }) => String(Buffer.from(value ?? []))),
      [key]
    )
  }
})

test('a restore into the same cluster expires the cursors of its bucket', async (t) => {
  const [cluster, target] = [await OperatedCluster.start({ keys: 1 }), temporaryTarget(t)]
  const watcher = new Watcher('b')
  watcher.connect(cluster.node('n2'))
  await create(cluster, { target })
  await succeed(cluster, cluster.node('n1').backup.jobs.restore({ target, bucket: 'b' }))
  await cluster.until('the cursor expires', () => watcher.ending?.code === 'cursor_expired')
})
