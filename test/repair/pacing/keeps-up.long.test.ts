import assert from 'node:assert/strict'
import { test } from 'node:test'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

const text = { contentType: 'text/plain', meta: [], timeoutMs: 30_000 }
const settings = [
  'hints.enabled=false',
  'readRepair.mode=off',
  'repair.intervalMs=5000',
  'repair.maxBytesPerSecond=1MiB',
  'tombstones.graceMs=1000'
]

async function startCluster(linkMs: number): Promise<SimCluster> {
  const latencyMs = { minMs: linkMs, maxMs: 1.2 * linkMs }
  const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8, settings, latencyMs })
  assert.ok(await cluster.start())
  await cluster.settle(changeBucket(cluster.nodeAt(0), 'load', { type: 'consistent' }))
  return cluster
}

/** Writes through all nodes from now on. Their latency is far above the target, whatever repair does. */
function startClients(cluster: SimCluster, tick = 0): void {
  const latencyMs = cluster.random.between(200, 600)
  for (const { node } of cluster.nodes)
    for (let i = 0; i < 10; i++) node?.foreground.observe(latencyMs)
  const through = cluster.nodes[tick % cluster.nodes.length]?.node
  through?.data.put('load', `k${tick % 20}`, { ...text, value: Buffer.from('v') }).catch(() => {})
  cluster.time.schedule(() => startClients(cluster, tick + 1), 200)
}

/** Writes 2 MiB under the prefix. */
async function write(cluster: SimCluster, prefix: string, bucket = 'b'): Promise<string[]> {
  const keys = Array.from({ length: 64 }, (_, i) => `${prefix}${i}`)
  const put = (key: string) =>
    cluster.nodeAt(0).data.put(bucket, key, { ...text, value: cluster.random.bytes(32_768) })
  await cluster.settle(Promise.all(keys.map(put)))
  return keys
}

/** The number of rows whose key has the prefix, on each disk. */
function rowsWith(cluster: SimCluster, prefix: string): number[] {
  return cluster.nodes.map(
    ({ disk }) => disk.rowsWritten('o').filter((row) => row.includes(prefix)).length
  )
}

test('an emptied replica votes nearly as soon under slow requests as without any', async () => {
  const cluster = await startCluster(30)
  for (const prefix of 'abcdef') await write(cluster, prefix, 'load')
  const refillMs = async () => {
    const victim = cluster.nodes[2]
    assert.ok(victim)
    victim.crash()
    victim.replaceDisk(new Map())
    const sinceMs = cluster.time.nowMs
    void victim.start()
    const votes = () =>
      victim.node?.lifecycle.readiness().some(({ detail }) => detail === 'in all partitions') ===
      true
    assert.ok(await cluster.time.runUntil(votes, 120_000))
    return cluster.time.nowMs - sinceMs
  }
  const idleMs = await refillMs()
  startClients(cluster)
  const loadedMs = await refillMs()
  assert.ok(loadedMs < 3 * idleMs, `${loadedMs} ms, and ${idleMs} ms when idle`)
})

for (const linkMs of [1, 100, 400, 700]) {
  test(`a busy cluster with links of ${linkMs} ms converges and collects its tombstones`, async () => {
    const cluster = await startCluster(linkMs)
    const deleted = await write(cluster, 'deleted')
    await cluster.time.advance(5000)
    cluster.nodes[2]?.crash()
    await write(cluster, 'missed')
    const { data } = cluster.nodeAt(0)
    await cluster.settle(Promise.all(deleted.map((key) => data.delete('b', key, text))))
    startClients(cluster)
    void cluster.nodes[2]?.start()
    const rows = () => `${rowsWith(cluster, 'missed')}; ${rowsWith(cluster, 'deleted')}`
    const expected = '64,64,64; 0,0,0'
    const limitMs = cluster.time.nowMs + 40_000 + 300 * linkMs
    while (rows() !== expected && cluster.time.nowMs < limitMs) await cluster.time.advance(1000)
    assert.equal(rows(), expected)
  })
}
