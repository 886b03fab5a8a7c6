import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { RunStatus } from '../../../repair/schedule/repair-run.ts'
import { explanationReport } from '../../../server/admin/explanation-report.ts'
import { OperatedCluster } from '../../server/membership/operated-cluster.ts'

const settings = ['repair.enabled=false', 'hints.enabled=false', 'readRepair.mode=off']

/** Runs a repair on n1, and returns its status after each event. */
async function statusesOf(cluster: OperatedCluster, mode: RunStatus['mode'], dryRun = false) {
  const { runs } = cluster.node('n1').repair.service
  const { id } = runs.start({ mode, dryRun, partitions: null, explain: true })
  const seen: RunStatus[] = []
  await cluster.until('the repair has ended', () => {
    seen.push(runs.status(id))
    return seen.at(-1)?.state !== 'running'
  })
  return seen
}

test('a full repair says how many trees it has recomputed while no partition is done', async () => {
  const latencyMs = { minMs: 50, maxMs: 50 }
  const options = { nodes: 3, partitions: 32, keys: 10, settings, latencyMs }
  const seen = await statusesOf(await OperatedCluster.start(options), 'full')
  const counts = seen
    .filter(({ partitions }) => partitions.done === 0)
    .flatMap(({ reason }) => /^recomputing the trees with n2: (\d+) of 32$/.exec(`${reason}`)?.[1])
    .filter((count) => count !== undefined)
  assert.ok(new Set(counts).size > 8, `the counts are ${[...new Set(counts)]}`)
  assert.deepEqual([seen.at(-1)?.state, seen.at(-1)?.reason], ['done', null])
})

for (const dryRun of [false, true]) {
  test(`the rows that only a peer has count as compared${dryRun ? ' in a dry run' : ''}`, async () => {
    const cluster = await OperatedCluster.start({ nodes: 3, partitions: 16, keys: 0, settings })
    await cluster.kill('n1')
    for (let i = 0; i < 3; i++) await cluster.put('n2')
    await cluster.startNodes('n1')
    await cluster.sim.time.advance(5000)
    const { counters, explanation } =
      (await statusesOf(cluster, 'incremental', dryRun)).at(-1) ?? assert.fail()
    // Each of the two peers has three rows. A repair fetches them from the first.
    assert.deepEqual([counters.differences, counters.keysCompared], [dryRun ? 6 : 3, 6])
    const node = { selfId: 'n1', meanRowBytes: 10 }
    const rows = explanationReport(explanation ?? assert.fail(), counters, node).levels.at(-1)
    assert.equal(rows?.compared, counters.differences)
  })
}
