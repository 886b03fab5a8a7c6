import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parseMetrics } from '../../../support/parse-metrics.ts'
import { OperatedCluster } from '../../membership/operated-cluster.ts'
import { metricFaults } from './metric-faults.ts'

/** Returns those of the names that begin a series which is above 0 on some node. */
async function raisedOf(cluster: OperatedCluster, names: readonly string[]): Promise<string[]> {
  const texts = await Promise.all(cluster.running.map(({ metrics }) => metrics.scrape().metrics()))
  const samples = texts.flatMap((text) => [...parseMetrics(text).samples])
  return names.filter((name) =>
    samples.some(([series, value]) => value > 0 && series.startsWith(`anneal_${name}`))
  )
}

for (const [fault, { raises, settings = [], cause }] of Object.entries(metricFaults)) {
  test(`${fault} raises ${raises.join(', ')}`, async () => {
    const cluster = await OperatedCluster.start({ partitions: 8, keys: 1, settings })
    await cluster.sim.time.advance(30_000)
    assert.deepEqual(await raisedOf(cluster, raises), [])
    await cause(cluster)
    // A gauge may be raised for only a moment, so the first scrapes follow each other closely.
    const missing = new Set(raises)
    for (let pauseMs = 1; pauseMs < 10_000 && missing.size > 0; pauseMs *= 1.1) {
      for (const name of await raisedOf(cluster, raises)) missing.delete(name)
      await cluster.sim.time.advance(Math.ceil(pauseMs))
    }
    assert.deepEqual([...missing], [])
  })
}
