import assert from 'node:assert/strict'
import { test } from 'node:test'
import { sumOf } from '../../../core/lists.ts'
import { parseMetrics } from '../../support/parse-metrics.ts'
import { OperatedCluster } from '../membership/operated-cluster.ts'

const text = { value: Buffer.from('again'), contentType: 'text/plain', meta: [] }
const hintAgeMs = 120_000

async function start(nodes: number, keys: number, ...settings: string[]) {
  const cluster = await OperatedCluster.start({
    ...{ nodes, initialMembers: nodes, partitions: 16, keys },
    settings: [`hints.maxAgeMs=${hintAgeMs}`, ...settings]
  })
  await cluster.sim.time.advance(30_000)
  return cluster
}

async function overviewOf(cluster: OperatedCluster, id = 'n1') {
  await cluster.sim.time.advance(1000)
  return (await cluster.sim.settle(cluster.node(id).overview.collect())).overview
}

/** The members that are shown as behind, with their rows. */
async function behind(cluster: OperatedCluster): Promise<Record<string, number | null>> {
  const { nodes } = await overviewOf(cluster)
  const shown = nodes.filter(({ behind }) => behind.rows || behind.partitions)
  return Object.fromEntries(shown.map(({ id, behind }) => [id, behind.rows]))
}

async function overwriteAll(cluster: OperatedCluster, through: string): Promise<void> {
  for (const key of cluster.keys)
    await cluster.sim.settle(cluster.node(through).data.put('b', key, text))
}

async function expireHints(cluster: OperatedCluster): Promise<void> {
  await cluster.sim.time.advance(hintAgeMs + 60_000)
  for (const { handoff } of cluster.running) assert.equal(handoff.store.countFor('n3'), 0)
}

/** Counts the rows of which the running nodes have only two copies. */
function keysOfN3(cluster: OperatedCluster): number {
  return 3 * cluster.keys.length - sumOf(cluster.running, ({ id }) => cluster.rowsOn(id))
}

for (const nodes of [3, 5]) {
  test(`new keys through two of ${nodes} nodes count once, also after overwrites and the expiry of their hints`, async () => {
    const cluster = await start(nodes, 0)
    await cluster.kill('n3')
    for (let i = 0; i < 200; i++) await cluster.put(i % 2 === 0 ? 'n1' : 'n2')
    assert.deepEqual(await behind(cluster), { n3: keysOfN3(cluster) })
    for (const id of ['n1', 'n2']) await overwriteAll(cluster, id)
    assert.deepEqual(await behind(cluster), { n3: keysOfN3(cluster) })
    await expireHints(cluster)
    assert.deepEqual(await behind(cluster), { n3: keysOfN3(cluster) })
    for (let i = 0; i < 50; i++) await cluster.put('n1')
    assert.deepEqual(await behind(cluster), { n3: keysOfN3(cluster) })
    await cluster.startNodes('n3')
    await cluster.sim.time.advance(60_000)
    assert.deepEqual(await behind(cluster), {})
  })

  test(`overwrites through two of ${nodes} nodes count once, also after the expiry of their hints`, async () => {
    const cluster = await start(nodes, 200)
    await cluster.kill('n3')
    for (let round = 0; round < 2; round++) {
      for (const id of ['n1', 'n2']) await overwriteAll(cluster, id)
      assert.deepEqual(await behind(cluster), { n3: keysOfN3(cluster) })
      await expireHints(cluster)
      assert.deepEqual(await behind(cluster), { n3: keysOfN3(cluster) })
    }
  })

  for (const hints of ['are off', 'have expired']) {
    test(`only the node that was away is behind, if ${nodes} nodes repair it and hints ${hints}`, async () => {
      const settings = [`hints.enabled=${hints !== 'are off'}`, 'repair.maxBytesPerSecond=1KiB']
      const cluster = await start(nodes, 100, ...settings)
      await cluster.kill('n3')
      await overwriteAll(cluster, 'n1')
      for (let i = 0; i < 300; i++) await cluster.put('n1')
      await cluster.sim.time.advance(10 * hintAgeMs)
      await cluster.startNodes('n3')
      for (
        let seconds = 0, shown = await behind(cluster);
        Object.keys(shown).length > 0;
        seconds++
      ) {
        assert.deepEqual(Object.keys(shown), ['n3'], `${JSON.stringify(shown)} after ${seconds} s`)
        shown = await behind(cluster)
      }
      await cluster.assertComplete()
    })
  }
}

test('full hints make keys unwritable in the status and in the gauge of every node, and the error names the limit', async () => {
  const cluster = await start(5, 0, 'hints.maxBytesPerTarget=64KiB')
  await cluster.kill('n3', 'n4')
  const put = (key: string) =>
    cluster.sim.settle(
      cluster
        .node('n1')
        .data.put('b', key, { ...text, value: Buffer.alloc(5000) })
        .then(
          () => [],
          (error: Error) => [error.message]
        )
    )
  assert.deepEqual(await put('first'), [])
  assert.equal((await overviewOf(cluster)).health.unwritable, 0)
  for (let i = 0; i < 200; i++) await put(`fill-${i}`)
  const failures: string[] = []
  for (let i = 0; i < 300; i++) failures.push(...(await put(`late-${i}`)))
  for (const message of failures) assert.match(message, /raise hints\.maxBytesPerTarget/)
  const { health } = await overviewOf(cluster)
  assert.ok(failures.length > 0 && Math.abs(health.unwritable - failures.length / 300) < 0.1)
  assert.match(health.summary, /no room for more hints/)
  for (const { metrics } of cluster.running) {
    const { samples } = parseMetrics(await cluster.sim.settle(metrics.scrape().metrics()))
    assert.equal(
      samples.get('anneal_cluster_unavailable_ratio{operation="write"}'),
      health.unwritable
    )
  }
  await cluster.startNodes('n3')
  await cluster.sim.time.advance(5000)
  assert.equal((await overviewOf(cluster)).health.unwritable, 0)
})
