import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

const settings = ['storage.rowCacheBytes=0', 'repair.intervalMs=2000']
const largeBytes = 10_000
const tooManyFiles = 'IO error: db/000005.ldb: Too many open files'

/** Nodes that temporarily run out of file descriptors. */
class FloodedCluster extends SimCluster {
  isFlooded = false
  floodsScans = false

  /** `kind` is the first character of the rows that cannot be read then. */
  constructor(nodes: number, kind: string) {
    super({ seed: nodes, nodes, settings: [`replication.n=${nodes}`, ...settings] })
    for (const { disk } of this.nodes) {
      const open = disk.open.bind(disk)
      disk.open = async (timers) => {
        const database = await open(timers)
        return {
          ...database,
          getMany: async (keys) => {
            const isHit = keys.some((key) => key.toString('latin1', 0, 1) === kind)
            if (this.isFlooded && isHit) throw new Error(tooManyFiles)
            return database.getMany(keys)
          },
          slice: async (from, to, limit) => {
            if (this.isFlooded && this.floodsScans && from.toString('latin1', 0, 1) === kind) {
              throw new Error(tooManyFiles)
            }
            return database.slice(from, to, limit)
          }
        }
      }
    }
  }

  async put(name: string, value: string | Buffer): Promise<void> {
    const body = {
      value: Buffer.from(value),
      contentType: 'text/plain',
      meta: [],
      w: 'all'
    } as const
    await this.settle(this.nodeAt(0).data.put('bucket', name, body))
  }

  /** The values of a key, with all replicas asked. */
  async valuesOf(name: string): Promise<string[]> {
    const { siblings } = await this.settle(this.nodeAt(0).data.get('bucket', name, { r: 'all' }))
    return siblings.map(({ value }) => String(value))
  }

  async pass(ms: number): Promise<void> {
    await this.time.runUntil(() => false, ms)
  }
}

describe('a transient read error loses nothing', () => {
  for (const [what, value, kind] of [
    ['a small value', 'x', 'o'],
    ['a large value', 'x'.repeat(largeBytes), 'v']
  ] as const) {
    test(`${what} that was asked for meanwhile`, async () => {
      const cluster = new FloodedCluster(3, kind)
      assert.ok(await cluster.start())
      await cluster.put('key', value)
      cluster.isFlooded = true
      await assert.rejects(cluster.valuesOf('key'))
      await cluster.pass(200)
      cluster.isFlooded = false
      await cluster.pass(60_000)
      assert.deepEqual(await cluster.valuesOf('key'), [value])
    })
  }

  test('large values that a scrub could not read', async () => {
    const cluster = new FloodedCluster(1, 'v')
    assert.ok(await cluster.start())
    const names = Array.from({ length: 20 }, (_, i) => `key ${i}`)
    for (const name of names) await cluster.put(name, Buffer.alloc(largeBytes, name))
    cluster.isFlooded = true
    await cluster.pass(5000)
    cluster.isFlooded = false
    await cluster.pass(60_000)
    for (const name of names) assert.equal((await cluster.valuesOf(name)).length, 1, name)
  })

  for (const [what, kind] of [
    ['what a node knows of its cluster', 'm'],
    ['the properties of buckets', 'b']
  ] as const) {
    test(`${what}, where it starts in that moment`, () => startsWithAll(kind))
  }

  async function startsWithAll(kind: string): Promise<void> {
    const cluster = new FloodedCluster(1, kind)
    cluster.floodsScans = true
    assert.ok(await cluster.start())
    const lww = { type: 'lww', ttlSeconds: 60, r: null, w: null } as const
    await cluster.settle(changeBucket(cluster.nodeAt(0), 'bucket', lww))
    await cluster.put('key', 'value')
    const [node = assert.fail()] = cluster.nodes
    await cluster.settle(node.stop())
    cluster.isFlooded = true
    void node.start()
    await cluster.pass(5000)
    const isUp = () => node.node !== null
    assert.ok(!isUp(), 'it does not start without')
    cluster.isFlooded = false
    void node.start()
    await cluster.pass(5000)
    assert.deepEqual(node.node?.cluster.propertiesOf('bucket'), lww)
  }

  test('a value that gets a sibling meanwhile', async () => {
    const cluster = new FloodedCluster(3, 'o')
    assert.ok(await cluster.start())
    await cluster.put('key', 'first')
    cluster.isFlooded = true
    await assert.rejects(cluster.put('key', 'blind'), { code: 'overloaded' })
    cluster.isFlooded = false
    await cluster.put('key', 'second')
    await cluster.pass(60_000)
    assert.deepEqual((await cluster.valuesOf('key')).sort(), ['first', 'second'])
  })
})

test('a node that cannot count its rows still stops on request', async () => {
  const cluster = new FloodedCluster(1, 'o')
  assert.ok(await cluster.start())
  for (let i = 0; i < 50; i++) await cluster.put(`key ${i}`, 'value')
  const [node = assert.fail()] = cluster.nodes
  node.crash()
  void node.start()
  cluster.isFlooded = true
  cluster.floodsScans = true
  await cluster.pass(20_000)
  assert.equal(node.state, 'up')
  await cluster.settle(node.stop())
})
