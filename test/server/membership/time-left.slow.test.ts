import assert from 'node:assert/strict'
import { test } from 'node:test'
import { OperatedCluster } from './operated-cluster.ts'

test('progress and time left cover the whole change, whose rows are no divergence', async () => {
  const cluster = await OperatedCluster.start({
    settings: ['repair.maxBytesPerSecond=2048'],
    keys: 400
  })
  const { sim } = cluster
  await cluster.startNodes('n4')
  await cluster.commit({ join: ['n4'] })
  const seen = []
  for (;;) {
    const { change, entropy } = (await sim.settle(cluster.node('n1').overview.collect())).overview
    if (change === null) break
    assert.deepEqual(entropy, [])
    seen.push({ ...change, atMs: sim.time.nowMs })
    await sim.time.advance(200)
  }
  assert.equal(new Set(seen.map(({ phase }) => phase)).size, 3)
  const shares = seen.map(({ progress }) => progress)
  assert.deepEqual(
    shares,
    shares.toSorted((a, b) => a - b)
  )
  const filled = seen.findLast(({ phase }) => phase === 'filling') ?? assert.fail()
  const secondsLeft = (sim.time.nowMs - filled.atMs) / 1000
  assert.ok(filled.progress < 0.9 && (filled.etaSeconds ?? 0) > 1)
  assert.ok((filled.etaSeconds ?? 0) > secondsLeft / 2, `${filled.etaSeconds} of ${secondsLeft} s`)
  assert.equal(cluster.node('n4').repair.entropy.byRegion[0]?.diverged, 0)
})
