import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { partitionOf } from '../../../ring/ring-position.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

const put = { value: Buffer.from('x'), contentType: 'text/plain', meta: [] }

async function startCluster(nodes: number, settings: readonly string[] = []): Promise<SimCluster> {
  const cluster = new SimCluster({ seed: 1, nodes, settings })
  assert.ok(await cluster.start(60_000))
  return cluster
}

describe('a node that resumes after a process pause', () => {
  it('does not count the pause as silence of its peers', async () => {
    const cluster = await startCluster(3)
    const [first = assert.fail()] = cluster.nodes
    const { data } = cluster.nodeAt(0)
    await cluster.settle(data.put('b', 'k', { ...put, w: 'all' }))
    first.pause()
    await cluster.time.advance(4500)
    first.resume()
    const { answered } = await cluster.settle(data.get('b', 'k', { r: 'all' }))
    assert.equal(answered, 3)
  })

  it('answers overloaded until it knows which peers are down', async () => {
    const cluster = await startCluster(3, ['hints.enabled=false'])
    const [first = assert.fail(), ...others] = cluster.nodes
    const { data } = cluster.nodeAt(0)
    first.pause()
    for (const node of others) node.crash()
    await cluster.time.advance(5000)
    first.resume()
    await cluster.time.advance(100)
    const read = () => cluster.settle(data.get('b', 'k', { r: 2 }))
    await assert.rejects(read, { code: 'overloaded' })
    await cluster.time.advance(5000)
    await assert.rejects(read, { code: 'quorum_unavailable' })
  })

  for (const isWaiting of [true, false]) {
    const then = isWaiting ? 'takes it once more from a client that waits' : 'is not asked again'
    it(`refuses a write that was passed on to it before, and ${then}`, async () => {
      const cluster = await startCluster(2, ['replication.n=1', 'hints.enabled=false'])
      const { ring } = cluster.nodeAt(0).cluster
      const { ringPosition } = keyOf(Buffer.from('b'), Buffer.from('k'))
      const [replica] = ring.replicas(partitionOf(ringPosition, ring.partitions))
      const stalled = cluster.nodes.find(({ id }) => id === replica) ?? assert.fail()
      const { data } = cluster.nodes.find(({ id }) => id !== replica)?.node ?? assert.fail()
      let hasLeft = false
      stalled.pause()
      const writing = data.put('b', 'k', { ...put, hasLeft: () => hasLeft })
      const ended = writing.then(({ coordinator }) => coordinator, String)
      await cluster.time.advance(2500)
      hasLeft = !isWaiting
      stalled.resume()
      const outcome = await cluster.settle(ended)
      if (isWaiting) assert.equal(outcome, replica)
      else assert.match(outcome, /the client disconnected/)
    })
  }
})
