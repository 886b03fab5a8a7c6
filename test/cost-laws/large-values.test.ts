/** A put loads no value that it supersedes, and a get asks each replica once. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { SimCluster } from '../simulator/world/sim-cluster.ts'

const contentOf = (bytes: number, letter: string) =>
  ({ value: Buffer.alloc(bytes, letter), contentType: 'text/plain', meta: [], w: 'all' }) as const

async function start(t: TestContext, cacheBytes: number) {
  const settings = [
    'repair.enabled=false',
    'readRepair.mode=off',
    `storage.rowCacheBytes=${cacheBytes}`
  ]
  const cluster = new SimCluster({ seed: 1, nodes: 3, settings })
  assert.ok(await cluster.start())
  await cluster.settle(cluster.nodeAt(0).data.get('b', 'k', { r: 'all' }))
  const stores = [0, 1, 2].map((i) => t.mock.method(cluster.nodeAt(i).store, 'withValues'))
  /** The number of large values that each node has taken from its disk or its cache since the last call. */
  const loads = () =>
    stores.map(({ mock }) => {
      const given = mock.calls.flatMap((call) => call.arguments[1])
      mock.resetCalls()
      return given.filter(({ value, size }) => value === null && size > 0).length
    })
  return { cluster, node: cluster.nodeAt(0), loads }
}

for (const bytes of [8000, 100_000, 1_000_000]) {
  test(`a put of ${bytes} bytes loads only the siblings that stay`, async (t) => {
    const { cluster, node, loads } = await start(t, 0)
    const put = (letter: string, context?: string) =>
      cluster.settle(node.data.put('b', 'k', { ...contentOf(bytes, letter), context }))
    const { context } = await put('b', (await put('a')).context)
    assert.deepEqual(loads(), [0, 0, 0])
    await put('c')
    assert.deepEqual(loads(), [1, 0, 0])
    await put('d', context)
    assert.deepEqual(loads(), [1, 0, 0])
    const { siblings } = await cluster.settle(cluster.nodeAt(1).data.get('b', 'k', { r: 1 }))
    assert.deepEqual(
      siblings.map(({ value }) => String.fromCharCode(value?.[0] ?? 0)),
      ['c', 'd']
    )
  })

  test(`a get of ${bytes} bytes asks each peer once, and no peer loads its equal value`, async (t) => {
    const { cluster, node, loads } = await start(t, 2 ** 22)
    const content = contentOf(bytes, 'a')
    await cluster.settle(node.data.put('b', 'k', content))
    const request = t.mock.method(node.peers, 'request')
    // The first get reads the value from the disk, and the second from the cache.
    for (let i = 0; i < 2; i++) {
      request.mock.resetCalls()
      const { siblings, answered } = await cluster.settle(node.data.get('b', 'k', { r: 'all' }))
      assert.ok(answered === 3 && content.value.equals(siblings[0]?.value ?? Buffer.alloc(0)))
      assert.equal(request.mock.calls.filter((call) => call.arguments[2].kind === 'read').length, 2)
      assert.deepEqual(loads(), [1, 0, 0])
    }
  })
}

test('a replica refuses a large object that differs from its checksum', async (t) => {
  const { cluster, node } = await start(t, 0)
  const request = t.mock.method(node.peers, 'request')
  await cluster.settle(node.data.put('b', 'k', contentOf(8000, 'a')))
  const [id, , sent] =
    request.mock.calls.find((call) => call.arguments[2].kind === 'replicate')?.arguments ?? []
  assert.ok(id !== undefined && sent?.kind === 'replicate' && sent.checksum !== undefined)
  const flipped = Buffer.from(sent.object).fill('b', 4000, 4001)
  const kindOf = async (change: object) =>
    (await cluster.settle(node.peers.ask(id, 'small', { ...sent, ...change }, 1000))).kind
  assert.equal(await kindOf({}), 'acknowledged')
  assert.equal(await kindOf({ object: flipped }), 'failure')
  // A node of 0.8.0 sends no checksum.
  assert.equal(await kindOf({ checksum: undefined }), 'acknowledged')
  assert.equal(await kindOf({ object: flipped, checksum: undefined }), 'failure')
})
