import assert from 'node:assert/strict'
import { it, mock } from 'node:test'
import { changeBucket } from '../../server/data/change-bucket.ts'
import { SimCluster } from '../simulator/world/sim-cluster.ts'
import { listPage } from '../support/list-page.ts'

const value = { contentType: 'text/plain', meta: [], value: Buffer.from('v'), w: 'all' } as const

async function start() {
  const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8 })
  assert.ok(await cluster.start())
  const node = cluster.nodeAt(0)
  const write = async (prefix: string, count: number, ttlSeconds = 0) => {
    const put = (i: number) => node.data.put('b', `${prefix}${1000 + i}`, { ...value, ttlSeconds })
    await cluster.settle(Promise.all(Array.from({ length: count }, (_, i) => put(i))))
    await cluster.time.advance(5000)
  }
  return { cluster, node, write }
}

it('a page reads its keys and the tombstones in its range, however many other keys there are', async () => {
  const { cluster, node, write } = await start()
  const reads = mock.method(node.store, 'withRows')
  const rowsRead = async (query: { prefix: string; start?: string }) => {
    reads.mock.resetCalls()
    const { keys } = await cluster.settle(listPage(node, 'b', { ...query, limit: 10 }))
    assert.equal(keys.length, 10)
    return reads.mock.callCount()
  }
  await write('p/live', 20)
  const thin = await rowsRead({ prefix: 'p/' })
  assert.ok(thin >= 10 && thin <= 11, `${thin} rows`)
  await write('a/', 200, 1)
  await write('p/more', 200)
  assert.equal(await rowsRead({ prefix: 'p/' }), thin)
  await write('p/dead', 200, 1)
  const behindTombstones = await rowsRead({ prefix: 'p/' })
  assert.ok(behindTombstones <= 2 * (200 + thin), `${behindTombstones} rows`)
  assert.equal(await rowsRead({ prefix: 'p/', start: 'p/live' }), thin)
})

it('a change of type ends its search among tombstones in time, and advises a drop', async () => {
  const { cluster, node, write } = await start()
  await write('dead', 60, 1)
  // A page that ends after one tombstone and half a second stands for one of a large bucket.
  const { listings } = node.requests
  const page = listings.page.bind(listings)
  const pages = mock.method(listings, 'page', async (request: Parameters<typeof page>[0]) => {
    await new Promise<void>((resolve) => cluster.time.schedule(resolve, 500))
    return page({ ...request, limit: 1, withDead: true })
  })
  await assert.rejects(cluster.settle(changeBucket(node, 'b', { type: 'lww' }), 120_000), {
    code: 'timeout',
    message: /deleted or expired keys.*drop/,
    details: { applied: false }
  })
  assert.ok(pages.mock.callCount() <= 11, `${pages.mock.callCount()} pages`)
})
