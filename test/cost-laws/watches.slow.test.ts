import assert from 'node:assert/strict'
import { it, mock } from 'node:test'
import { Watcher } from '../simulator/workload/watcher.ts'
import { SimCluster } from '../simulator/world/sim-cluster.ts'

/** A stream holds 1 MiB of changed names, which is about 1,000 of these. */
const keyAt = (i: number) => String(i).padStart(4, '0').padEnd(1000, 'x')
const writesPerPage = 280

for (const keys of [300, 4300]) {
  it(`a watch beside a writer lists its ${keys} keys once`, async () => {
    const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8 })
    assert.ok(await cluster.start())
    const node = cluster.nodeAt(0)
    node.cluster.setBucket('b', { type: 'lww' })
    await cluster.time.advance(3000)
    const truth = new Map<string, string>()
    const value = { contentType: 'text/plain', meta: [], value: Buffer.from('v') }
    let written = 0
    const write = (count: number) => {
      const names = Array.from({ length: count }, () => keyAt(written++ % keys))
      const put = async (key: string) => truth.set(key, (await node.data.put('b', key, value)).etag)
      return Promise.all(names.map(put))
    }
    while (written < keys) await cluster.settle(write(100))

    const { listings } = node.requests
    const page = listings.page.bind(listings)
    let [pages, listed] = [0, 0]
    const watcher = new Watcher('b')
    mock.method(listings, 'page', async (...args: Parameters<typeof page>) => {
      const result = await page(...args)
      listed += result.entries.length
      if (++pages <= 4) await write(writesPerPage)
      return result
    })
    watcher.connect(node)
    assert.ok(await cluster.time.runUntil(() => watcher.isSynced, 60_000))
    await cluster.time.advance(5000)
    assert.ok([...truth].every(([key, etag]) => watcher.state.get(key) === etag))
    assert.equal(listed, keys)
  })
}

it('the first scan of a watch reads only the keys that its pages cannot bring', async () => {
  const settings = ['repair.enabled=false', 'hints.enabled=false', 'readRepair.mode=off']
  const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8, settings })
  assert.ok(await cluster.start())
  const truth = new Map<string, string>()
  const put = async (key: string, bytes: number) => {
    const content = { contentType: 'text/plain', meta: [], value: Buffer.alloc(bytes, key) }
    truth.set(key, (await cluster.settle(cluster.nodeAt(1).data.put('b', key, content))).etag)
  }
  for (let i = 0; i < 300; i++) await put(`small${i}`, 100)
  await put('large', 5000)
  cluster.nodes[0]?.crash()
  await put('missed', 100)
  assert.ok(await cluster.start())

  const node = cluster.nodeAt(0)
  const reads = mock.method(node.data, 'getStable')
  const watcher = new Watcher('b')
  watcher.connect(node)
  assert.ok(await cluster.time.runUntil(() => watcher.isSynced, 60_000))
  assert.deepEqual(watcher.state, truth)
  const read = new Set(reads.mock.calls.map((call) => String(call.arguments[0].key)))
  assert.deepEqual(read, new Set(['large', 'missed']))
})
