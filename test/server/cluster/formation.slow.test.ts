import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { bucketRecordsMax, bucketsMax } from '../../../core/limits.ts'
import { checkBucketLimits } from '../../../server/cluster/buckets/bucket-limits.ts'
import {
  type BucketRecord,
  defaultProperties
} from '../../../server/cluster/buckets/bucket-record.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import { storedRow } from '../../simulator/world/stored-row.ts'

// A node that reaches no peer for 1.5 s announces itself and refreshes its links. At some of these latencies only one
// of the two links to a peer is open by then.
const latenciesMs = [20, 80, 120, 160, 200, 240, 300, 400, 500]

describe('nodes that start together find each other', () => {
  for (const nodes of [2, 3]) {
    test(`${nodes} of them, over lines of any speed`, async () => {
      for (const [seed, minMs] of latenciesMs.entries()) {
        const cluster = new SimCluster({ seed, nodes, latencyMs: { minMs, maxMs: minMs * 1.2 } })
        assert.ok(await cluster.start(60_000), `all are ready within a minute over ${minMs} ms`)
      }
    })
  }

  test('through seed names that differ from the advertised addresses, without redialing them', async () => {
    const seedNames = ['one.seeds:9801', 'two.seeds:9801', 'three.seeds:9801']
    const cluster = new SimCluster({ seed: 1, nodes: 3, seedNames })
    // The network numbers the links that are dialed.
    let dialed = 0
    cluster.network.onTrace = (line) => {
      dialed = Math.max(dialed, Number(/#(\d+)/.exec(line)?.[1]))
    }
    const later = () => cluster.time.run(cluster.time.nowMs + 10_000)
    assert.ok(await cluster.start(60_000))
    await later()
    const atStart = dialed
    assert.ok(atStart >= 12, 'two links between any two nodes, in both directions')
    const properties = { type: 'lww', ttlSeconds: null, r: null, w: null } as const
    for (const i of cluster.nodes.keys()) {
      cluster.nodeAt(i).cluster.setBucket(`bucket-${i}`, properties)
      await later()
    }
    assert.equal(cluster.nodeAt(0).cluster.propertiesOf('bucket-2').type, 'lww')
    assert.equal(dialed, atStart, 'links dialed since')
  })

  for (const nodes of [3, 4]) {
    test(`${nodes} of them, by one name that leads to each in turn`, async () => {
      for (let seed = 0; seed < 4; seed++) {
        const seedNames = Array.from({ length: nodes }, () => sharedName)
        const cluster = new SimCluster({ seed, nodes, seedNames })
        assert.ok(await cluster.start(300_000), `all have found each other, seed ${seed}`)
      }
    })
  }
})

const sharedName = 'any.seeds:9801'
const key = keyOf(Buffer.from('b'), Buffer.from('k'))
const write = { value: Buffer.from('x'), contentType: 'text/plain', meta: [], w: 3 }

describe('a name with several nodes behind it', () => {
  test('never counts two of them as one', async () => {
    const settings = ['repair.enabled=false', 'hints.enabled=false']
    const seedNames = [sharedName, sharedName, sharedName]
    const cluster = new SimCluster({ seed: 1, nodes: 3, seedNames, settings })
    assert.ok(await cluster.start())
    const [restarted] = cluster.nodes
    assert.ok(restarted !== undefined)
    restarted.crash()
    // The restarted node reaches the third node only through the shared name, on every second attempt.
    cluster.network.alias(sharedName, '10.0.0.2:9801', '10.0.0.3:9801')
    cluster.network.alias('10.0.0.3:9801', '10.0.0.77:9801')
    void restarted.start()
    const isUp = (id: string) => restarted.node?.peers.isUp(id) === true
    assert.ok(await cluster.time.runUntil(() => isUp('n2'), 20_000))
    assert.equal(await cluster.time.runUntil(() => isUp('n3'), 20_000), false)
    cluster.network.alias('10.0.0.3:9801', '10.0.0.3:9801')
    assert.ok(await cluster.untilReady(60_000))
    const { answered } = await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', write))
    assert.equal(answered, 3)
    assert.ok(
      storedRow(cluster.nodeAt(2).store, key),
      'every node reported to hold the write holds it'
    )
  })
})

describe('nodes that concurrently take the last free bucket record', () => {
  const properties = { ...defaultProperties, type: 'lww' } as const
  const bucketsOf = (count: number) =>
    new Map(
      Array.from({ length: count }, (_, i) => [
        `bucket-${i}`,
        { generation: 1, properties, lastChanges: {} }
      ])
    )
  const later = (cluster: SimCluster) => cluster.time.run(cluster.time.nowMs + 5000)

  async function clusterWith(buckets: ReadonlyMap<string, BucketRecord>): Promise<SimCluster> {
    const cluster = new SimCluster({ seed: 1, nodes: 3 })
    assert.ok(await cluster.start(60_000))
    const { cluster: first } = cluster.nodeAt(0)
    first.buckets.merge(buckets)
    await later(cluster)
    return cluster
  }

  test('stay a cluster', async () => {
    const buckets = bucketsOf(bucketsMax - 1)
    const cluster = await clusterWith(buckets)
    for (const i of [0, 1]) cluster.nodeAt(i).cluster.setBucket(`added-${i}`, properties)
    await later(cluster)
    const [first] = cluster.nodes
    assert.ok(first)
    await cluster.settle(first.stop())
    void first.start()
    await later(cluster)
    for (const { id, node } of cluster.nodes) {
      assert.ok(node !== null, `${id} runs`)
      assert.equal(node.cluster.buckets.size, buckets.size + 2)
      const others = cluster.nodes.filter((other) => other.id !== id)
      assert.ok(others.every((other) => node.peers.isUp(other.id)))
      const add = () => node.cluster.setBucket('one more', properties)
      assert.throws(add, { code: 'bad_parameter' })
    }
  })

  test('drop only the buckets that have a record once the records reach their limit', async (t) => {
    const { cluster: state } = (await clusterWith(bucketsOf(1))).nodeAt(0)
    t.mock.getter(state.buckets, 'size', () => bucketRecordsMax)
    const check = (name: string) => checkBucketLimits(state.buckets, name, state.bucketRecord(name))
    assert.throws(() => check('one more'), { code: 'bad_parameter' })
    check('bucket-0')
  })

  test('have room again after other buckets are reset', async () => {
    const cluster = await clusterWith(bucketsOf(bucketsMax))
    const { cluster: state } = cluster.nodeAt(0)
    assert.throws(() => state.setBucket('one more', properties), { code: 'bad_parameter' })
    state.setBucket('bucket-7', properties)
    state.setBucket('bucket-7', defaultProperties)
    state.setBucket('one more', properties)
    assert.throws(() => state.setBucket('bucket-7', properties), { code: 'bad_parameter' })
  })
})
