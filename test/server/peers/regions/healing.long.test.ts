import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { FarCluster } from './far-cluster.ts'

const rows = 360
const valueBytes = 1024
const intervalMs = 60_000
/** At this rate, the repair of a few rows takes longer than a round, as that of many rows does on a real line. */
const slowRate = '1KiB'

function twoRegions(nodesPerRegion: number, settings: readonly string[]): Promise<FarCluster> {
  return FarCluster.open({
    regions: ['eu', 'us'].flatMap((region) => Array<string>(nodesPerRegion).fill(region)),
    settings: [`repair.intervalMs=${intervalMs}`, 'cluster.heartbeatMs=3000', ...settings]
  })
}

/** Writes values that do not compress, through the nodes in turn. */
async function writeRows(cluster: FarCluster, ids: readonly string[]): Promise<void> {
  const writes = ids.flatMap((id) =>
    Array.from({ length: rows / ids.length }, (_, i) =>
      cluster.write(id, `${id}-${i}`, { value: Buffer.from(cluster.sim.random.bytes(valueBytes)) })
    )
  )
  await cluster.sim.settle(Promise.all(writes))
}

/** Waits until all replicas are equal, and returns the bytes of repair between the regions for each byte written. */
async function costOfHealing(cluster: FarCluster): Promise<number> {
  const before = cluster.crossed('hint', 'anti_entropy').bytes
  await cluster.until('the replicas are equal', () => cluster.hints === 0 && cluster.areTreesEqual)
  // A session that ships the same rows again may still be running.
  await cluster.until('all sessions have ended', () =>
    cluster.running.every(({ repair }) => repair.service.outgoing.inFlight.length === 0)
  )
  return (cluster.crossed('hint', 'anti_entropy').bytes - before) / (rows * valueBytes)
}

describe('after a cut with writes on both sides, each row crosses once', () => {
  const slowLine = `repair.maxBytesPerSecondAcrossRegions=${slowRate}`
  const cases = {
    'if the hints were lost': ['hints.maxBytesPerTarget=4KiB'],
    'if the repair takes longer than a round': ['hints.enabled=false', slowLine],
    'if the hints take long and hold only some rows': ['hints.maxBytesPerTarget=32KiB', slowLine]
  }
  async function costAfter(cutMs: number, settings: readonly string[]): Promise<number> {
    const cluster = await twoRegions(3, settings)
    // Empty partitions would be streamed.
    await cluster.sim.settle(
      Promise.all(Array.from({ length: 100 }, (_, i) => cluster.write('n1', `${i}`, { w: 'all' })))
    )
    cluster.cutOff('us')
    await cluster.sim.time.advance(30_000)
    await writeRows(cluster, ['n1', 'n2', 'n3', 'n4', 'n5', 'n6'])
    await cluster.sim.time.advance(cutMs)
    cluster.sim.network.healAll()
    return costOfHealing(cluster)
  }

  for (const [name, settings] of Object.entries(cases)) {
    it(name, async (t) => {
      // A session may overtake slow hints, depending on where in a round the line returns. This is the mean over a round.
      let cost = 0
      for (let sixths = 1; sixths <= 6; sixths++)
        cost += (await costAfter((sixths * intervalMs) / 6, settings)) / 6
      t.diagnostic(`${cost.toFixed(2)} bytes crossed for each byte that differed`)
      assert.ok(cost < 1.4, `${cost} bytes crossed for each byte that differed`)
    })
  }
})

it('a wiped node gets its rows from its own region', async (t) => {
  // With one session at a time, some partitions wait for their turn, as they do in a large region.
  const cluster = await twoRegions(4, [
    'repair.concurrency=1',
    `repair.maxBytesPerSecond=${slowRate}`
  ])
  await writeRows(cluster, ['n4'])
  await cluster.sim.time.advance(intervalMs)
  await cluster.kill('n4')
  cluster.host('n4').replaceDisk(new Map())
  await cluster.startNodes('n4')
  const cost = await costOfHealing(cluster)
  t.diagnostic(`${cost.toFixed(2)} bytes crossed for each byte stored`)
  assert.ok(cost < 0.1, `${cost} bytes crossed for each byte stored`)
  await cluster.until('n4 serves reads', () => !cluster.node('n4').replica.needsRepair())
})
