import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { OperatedCluster } from '../membership/operated-cluster.ts'

describe('heartbeats', () => {
  it('find a fault of one link that no node watches or uses', async () => {
    // A session would use the links, as the last report gossip does after 30 s.
    const settings = ['repair.intervalMs=3600000']
    const cluster = await OperatedCluster.start({ initialMembers: 5, nodes: 5, keys: 1, settings })
    await cluster.sim.time.advance(90_000)
    cluster.sim.network.cut('n1', 'n3')
    await cluster.sim.time.advance(36_000)
    assert.equal(cluster.node('n1').peers.isUp('n3'), false)
    assert.equal(cluster.node('n3').peers.isUp('n1'), false)
  })

  it('stay frequent for a node in another region that may hold hints for local reads', async () => {
    const regions = ['eu', 'eu', 'eu', 'eu', 'us']
    const cluster = await OperatedCluster.start({ initialMembers: 5, nodes: 5, keys: 0, regions })
    for (let second = 0; second < 40; second++) {
      for (let write = 0; write < 5; write++) await cluster.put('n2')
      await cluster.sim.time.advance(1000)
      assert.equal(cluster.node('n2').peers.hintHolders('n1', 0).includes('n5'), false)
    }
  })

  it('become rare although a round trip takes longer than a beat', async () => {
    const { sim } = await OperatedCluster.start({
      initialMembers: 2,
      nodes: 2,
      keys: 1,
      regions: ['eu', 'us'],
      settings: ['replication.regions=eu=1,us=1', 'cluster.heartbeatMs=200']
    })
    sim.network.setLatency('n1', 'n2', { minMs: 115, maxMs: 135 })
    await sim.time.advance(40_000)
    let messages = 0
    sim.network.onReceive = () => messages++
    await sim.time.advance(30_000)
    // On a link in use, each node would ping at each of the 150 beats, and get a pong.
    assert.ok(messages < 0.75 * 2 * 2 * 150, `${messages} messages`)
  })
})
