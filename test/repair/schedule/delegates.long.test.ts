import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { OperatedCluster } from '../../server/membership/operated-cluster.ts'

const intervalMs = 20_000
const request = {
  value: Buffer.alloc(4),
  contentType: 'text/plain',
  meta: [],
  w: 'local_quorum'
} as const

/** n1 and n2 are in one region, n3 and n4 in another. */
async function start() {
  const cluster = await OperatedCluster.start({
    initialMembers: 4,
    nodes: 4,
    keys: 1,
    regions: ['eu', 'eu', 'us', 'us'],
    settings: [
      'replication.regions=eu=2,us=2',
      `repair.intervalMs=${intervalMs}`,
      'hints.enabled=false'
    ]
  })
  const { sim } = cluster
  let written = 0
  /** Writes a new key on n1 every second. */
  const writeFor = async (ms: number) => {
    for (let left = ms; left > 0; left -= 1000) {
      await sim.settle(cluster.node('n1').data.put('b', `new-${written++}`, request))
      await sim.time.advance(1000)
    }
  }
  return { cluster, sim, writeFor }
}

describe('repair between regions', () => {
  it('passes over a delegate whose disk is full', async () => {
    const { cluster, sim, writeFor } = await start()
    await sim.time.advance(2 * intervalMs)
    cluster.host('n3').disk.freeBytes = 1
    for (const a of ['n1', 'n2']) for (const b of ['n3', 'n4']) sim.network.cut(a, b)
    await writeFor(30_000)
    sim.network.healAll()
    await sim.time.advance(2 * intervalMs)
    assert.equal(cluster.rowsOn('n4'), cluster.rowsOn('n1'))
  })

  it('collects tombstones in three regions while rows keep going through repair', async () => {
    const regions = ['eu', 'eu', 'us', 'us', 'ap', 'ap']
    const settings = [
      'replication.regions=eu=2,us=2,ap=2',
      'repair.intervalMs=2000',
      'hints.enabled=false',
      'tombstones.graceMs=0'
    ]
    const cluster = await OperatedCluster.start({
      initialMembers: 6,
      nodes: 6,
      keys: 20,
      regions,
      settings
    })
    const { sim } = cluster
    const { data, peers } = cluster.node('n1')
    const send = peers.request.bind(peers)
    // The writes of n1 reach the other regions only through sessions.
    const cutRelays: typeof send = (to, channel, body, waitMs, done, options) =>
      body.kind === 'relay'
        ? done({ kind: 'noResponse', reason: 'lost' })
        : send(to, channel, body, waitMs, done, options)
    for (const key of cluster.keys) await sim.settle(data.delete('b', key, { w: 'all' }))
    peers.request = cutRelays
    const collected = () =>
      cluster.running.map(({ repair }) => repair.tombstoneCollector.counters.collected)
    for (let i = 0; i < 4 * 2 * 45 && Math.min(...collected()) < 20; i++) {
      await sim.settle(data.put('b', `new-${i}`, request))
      await sim.time.advance(250)
    }
    assert.deepEqual(
      collected(),
      regions.map(() => 20)
    )
  })

  it('confirms the trees of a crashed node while clients write', async () => {
    const { cluster, writeFor } = await start()
    await writeFor(2 * intervalMs)
    await cluster.kill('n4')
    await cluster.startNodes('n4')
    await writeFor(3 * intervalMs)
    const { trees } = cluster.node('n4')
    const partitions = Array.from({ length: trees.partitions }, (_, partition) => partition)
    assert.deepEqual(
      partitions.filter((partition) => trees.of(partition).unconfirmed.size > 0),
      []
    )
  })
})
