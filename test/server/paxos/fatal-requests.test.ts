/** What a node does with a forwarded request whose peer dies. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { noBytes } from '../../../core/bytes.ts'
import { partitionOf } from '../../../ring/ring-position.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import { ownRequest } from '../../../server/process/request-record.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../simulator/world/sim-node.ts'

/** Starts five replicas of the key `k`, and one node that forwards its requests. */
async function startCluster(type: 'consistent' | 'siblings') {
  const cluster = new SimCluster({
    seed: 1,
    nodes: 6,
    partitions: 8,
    settings: ['replication.n=5']
  })
  assert.ok(await cluster.start())
  await cluster.settle(changeBucket(cluster.nodeAt(0), 'b', { type }))
  await cluster.time.advance(3000)
  const key = cluster.nodeAt(0).data.checkKey('b', 'k')
  const replicas = cluster.nodeAt(0).cluster.ring.replicas(partitionOf(key.ringPosition, 8))
  const outsider = cluster.nodes.find(({ id }) => !replicas.includes(id))?.node ?? assert.fail()
  return { cluster, key, outsider }
}

/** Sends a read that makes its first `victimsMax` proposers fail. Returns its outcome, and how many proposers have run it. */
async function fatalRead(fault: 'crash' | 'pause', victimsMax: number) {
  const { cluster, key, outsider } = await startCluster('consistent')
  let runs = 0
  const changeOn = (host?: SimNode) => ({
    name: 'fatal',
    isReadOnly: true,
    apply() {
      if (++runs > victimsMax) return {}
      cluster.time.schedule(() => host?.[fault](), 0)
      return new Promise<never>(() => {})
    }
  })
  for (const host of cluster.nodes) host.node?.requests.commands.register([changeOn(host)])
  const command = { change: changeOn(), argument: noBytes }
  const outcome = await cluster.settle(
    outsider.requests.commands.run(key, command, ownRequest(outsider.clock, 20_000)).then(
      () => 'answered',
      ({ details }) => details.applied === false && 'not applied'
    )
  )
  return [outcome, runs]
}

for (const fault of ['crash', 'pause'] as const) {
  test(`a read survives a ${fault} of its proposer`, async () => {
    assert.deepEqual(await fatalRead(fault, 1), ['answered', 2])
  })

  test(`a read goes to no third proposer after a ${fault} of two`, async () => {
    assert.deepEqual(await fatalRead(fault, 5), ['not applied', 2])
  })
}

test('a put stops after the crash of its second coordinator', async () => {
  const { cluster, outsider } = await startCluster('siblings')
  const { peers } = outsider
  const request = peers.request.bind(peers)
  const victims: string[] = []
  peers.request = (to, channel, body, ...rest) => {
    request(to, channel, body, ...rest)
    if (body.kind !== 'coordinate') return
    victims.push(to)
    cluster.nodes.find(({ id }) => id === to)?.crash()
  }
  const put = { contentType: 'text/plain', meta: [], value: Buffer.from('v') }
  await assert.rejects(cluster.settle(outsider.data.put('b', 'k', put)), { code: 'timeout' })
  assert.equal(victims.length, 2)
})
