import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { prepareBucket } from '../../../cli/bench/fill-bucket.ts'
import { runLoad } from '../../../cli/bench/run-load.ts'
import { AnnealClient, type KeyStatus } from '../../../client/index.ts'
import { sum } from '../../../core/lists.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import type { ServerProcess } from '../../processes/harness/server-process.ts'
import { parseMetrics } from '../../support/parse-metrics.ts'
import { read } from '../../support/repair-calls.ts'

const keysOf = (prefix: string) => Array.from({ length: 32 }, (_, i) => `${prefix}${i}`)
const [missed, deleted] = [keysOf('missed'), keysOf('deleted')]
/** Only a hang reaches this limit. */
const waitSeconds = 600
let cluster: ClusterProcess

before(async () => {
  cluster = await ClusterProcess.start({
    set: [
      'hints.enabled=false',
      'readRepair.mode=off',
      'repair.intervalMs=2000',
      'tombstones.graceMs=1000',
      // With this target, the governor sees an overload on a machine of any speed.
      'repair.latencyTargetMs=1'
    ]
  })
})

after(() => cluster?.stop())

function clientOf({ url }: ServerProcess): AnnealClient {
  return new AnnealClient({ nodes: [url], ringAware: false, timeoutMs: 60_000 })
}

async function metricOf(node: ServerProcess, name: string): Promise<number> {
  const { samples } = parseMetrics(await (await fetch(`${node.url}/metrics`)).text())
  return sum([...samples].map(([id, value]) => (id.startsWith(name) ? value : 0)))
}

/** Counts the keys that have a row on this node, which may be a tombstone. */
async function countRows(node: ServerProcess, keys: readonly string[]): Promise<number> {
  const inspect = (key: string) => read<KeyStatus>(node, `/admin/keys/b/${key}?local=true`)
  const found = await Promise.all(keys.map(inspect))
  return found.filter(({ replicas }) => replicas.some(({ state }) => state === 'ok')).length
}

test('a saturated cluster repairs missed writes and collects its tombstones', async (t) => {
  const [first, third] = [cluster.node(1), cluster.node(3)]
  const client = clientOf(first)
  await prepareBucket(cluster.nodes.map(clientOf), 'load', 'lww')
  await Promise.all(deleted.map((key) => client.put('b', key, 'value', { w: 'all' })))
  // The pause survives the restart, and lasts until the load runs.
  for (const node of cluster.nodes) await read(node, '/admin/repair/pause', 'POST')
  await third.end('SIGKILL')
  await cluster.settled()
  await Promise.all(missed.map((key) => client.put('b', key, 'value')))
  await Promise.all(deleted.map((key) => client.delete('b', key)))
  await cluster.startAll()

  // Each connection sends its next put as soon as the last one is answered.
  const stop = new AbortController()
  const writers = { urls: cluster.urls, connections: 64, bucket: 'load', valueBytes: 256 }
  const load = runLoad(
    { ...writers, operation: 'put', keys: 10_000, seconds: Number.POSITIVE_INFINITY },
    stop.signal
  )
  try {
    for (const node of cluster.nodes) {
      const isLoaded = async () => (await metricOf(node, 'anneal_foreground_latency_seconds')) > 0
      await node.until('serves the writers', isLoaded, waitSeconds)
    }
    assert.equal(await countRows(third, missed), 0)
    assert.equal(await countRows(third, deleted), deleted.length)
    for (const node of cluster.nodes) await read(node, '/admin/repair/resume', 'POST')

    const hasMissed = async () => (await countRows(third, missed)) === missed.length
    await third.until('has the missed keys', hasMissed, waitSeconds)
    for (const node of cluster.nodes) {
      const hasCollected = async () => (await countRows(node, deleted)) === 0
      await node.until('has collected the tombstones', hasCollected, waitSeconds)
      const isSlowed = async () => (await metricOf(node, 'anneal_repair_pace{state="slowed"}')) > 0
      await node.until('slows repair down for the writers', isSlowed, waitSeconds)
    }
  } finally {
    stop.abort()
    const { opsPerSecond, p99Ms } = await load
    t.diagnostic(`${Math.round(opsPerSecond)} puts a second, with a p99 of ${p99Ms} ms`)
  }
})
