import assert from 'node:assert/strict'
import { test } from 'node:test'
import { sumOf } from '../../../core/lists.ts'
import { OperatedCluster } from '../../server/membership/operated-cluster.ts'

const put = { value: Buffer.from('v'), contentType: 'text/plain', meta: [] }

/** The nodes that have taken a step of recovery since the simulated time `sinceMs`. */
function recovering(cluster: OperatedCluster, sinceMs: number): string[] {
  const agoMs = cluster.sim.time.nowMs - sinceMs
  return cluster.running.flatMap(({ id, clock, repair }) =>
    repair.governor.budget.recovery.workedMs >= clock.monotonic() - agoMs ? id : []
  )
}

test('a healthy busy cluster stays routine, although its sessions find leaves that differ', async () => {
  const settings = ['repair.intervalMs=1000']
  const latencyMs = { minMs: 5, maxMs: 60 }
  const cluster = await OperatedCluster.start({ nodes: 3, partitions: 8, settings, latencyMs })
  const { time } = cluster.sim
  await time.advance(20_000)
  const sinceMs = time.nowMs
  const writes: Promise<unknown>[] = []
  const comparedLeaves = () =>
    sumOf(cluster.running, ({ repair }) => repair.service.totals.all.leavesCompared)
  // Few sessions meet a write on its way, so the load goes on until one has.
  for (let i = 0; i < 1500 || (comparedLeaves() === 0 && i < 15_000); i++) {
    writes.push(cluster.node(`n${1 + (i % 3)}`).data.put('b', `busy-${i}`, put))
    await time.advance(4)
  }
  await cluster.sim.settle(Promise.all(writes))
  assert.ok(comparedLeaves() > 0)
  assert.deepEqual(recovering(cluster, sinceMs), [])
})

for (const [way, settings] of [
  ['hints', []],
  ['the trees', ['hints.enabled=false']]
] as const) {
  test(`missed writes arrive by ${way} as recovery, within two seconds of the return`, async () => {
    const cluster = await OperatedCluster.start({ nodes: 3, partitions: 8, keys: 0, settings })
    const { time } = cluster.sim
    await cluster.kill('n3')
    for (let i = 0; i < 200; i++) await cluster.put('n1')
    await time.advance(20_000)
    const sinceMs = time.nowMs
    await cluster.startNodes('n3')
    assert.ok(await time.runUntil(() => cluster.rowsOn('n3') === 200, 2000))
    const recovered = recovering(cluster, sinceMs)
    assert.ok(recovered.includes('n3') && recovered.length > 1, `${recovered}`)
    await time.advance(30_000)
    assert.deepEqual(recovering(cluster, time.nowMs - 15_000), [])
  })
}
