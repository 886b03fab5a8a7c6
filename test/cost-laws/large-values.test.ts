/** A put loads no value that it supersedes, and a get asks each replica once. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { changeBucket } from '../../server/data/change-bucket.ts'
import { keysWithPrefix } from '../../storage/rows/key-index.ts'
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

  test(`a listed value of ${bytes} bytes needs no peer, unless it has changed since`, async (t) => {
    const { cluster, node } = await start(t, 0)
    const { context } = await cluster.settle(node.data.put('b', 'k', contentOf(bytes, 'a')))
    const range = keysWithPrefix(Buffer.from('b'))
    const terms = { r: 'quorum', sloppy: false, timeoutMs: 1000 } as const
    const page = node.requests.listings.page({ ...terms, range, limit: 1, withDead: false })
    const listed = (await cluster.settle(page)).entries[0]?.digest
    const request = t.mock.method(node.peers, 'request')
    const get = async () => {
      request.mock.resetCalls()
      const { siblings } = await cluster.settle(node.data.get('b', 'k', { listed }))
      const asksPeer = request.mock.calls.some((call) => call.arguments[2].kind === 'read')
      return [String(siblings[0]?.value), asksPeer]
    }
    assert.deepEqual(await get(), ['a'.repeat(bytes), false])
    await cluster.settle(node.data.put('b', 'k', { ...contentOf(bytes, 'b'), context }))
    assert.deepEqual(await get(), ['b'.repeat(bytes), true])
  })

  test(`a consistent value of ${bytes} bytes travels only to a replica that lacks it`, async (t) => {
    const { cluster, node } = await start(t, 2 ** 22)
    await cluster.settle(changeBucket(node, 'c', { type: 'consistent' }))
    const put = (letter: string) =>
      cluster.settle(node.data.put('c', 'k', contentOf(bytes, letter)))
    const { coordinator } = await put('a')
    await cluster.time.advance(1000)
    const reader = cluster.nodeAt(cluster.nodes.findIndex(({ id }) => id !== coordinator))
    const runs = t.mock.method(reader.requests.commands, 'run')
    const get = async () => {
      runs.mock.resetCalls()
      const { siblings } = await cluster.settle(reader.data.get('c', 'k', {}))
      const replies = await Promise.all(runs.mock.calls.map((call) => call.result))
      return [
        String(siblings[0]?.value),
        replies.map((reply) => Number(reply?.result.length) > bytes)
      ]
    }
    assert.deepEqual(await get(), ['a'.repeat(bytes), [false]])

    // The reader's copy stays as it is now.
    const [old] = runs.mock.calls.map((call) => call.arguments[0])
    assert.ok(old !== undefined)
    const stale = reader.requests.reads.reader
    const row = stale.rowHere(old)
    const { siblings } = await cluster.settle(reader.data.get('c', 'k', {}))
    t.mock.method(stale, 'rowHere', () => row)
    t.mock.method(stale, 'readOwnCopy', async () => siblings)
    await put('b')
    assert.deepEqual(await get(), ['b'.repeat(bytes), bytes > 65_536 ? [false, true] : [true]])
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
  // Without a checksum, the replica verifies the content hashes.
  assert.equal(await kindOf({ checksum: undefined }), 'acknowledged')
  assert.equal(await kindOf({ object: flipped, checksum: undefined }), 'failure')
})

test('a read does without its own copy if the disk is slow', async (t) => {
  const { cluster, node } = await start(t, 2 ** 22)
  await cluster.settle(changeBucket(node, 'c', { type: 'consistent' }))
  const { coordinator } = await cluster.settle(node.data.put('c', 'k', contentOf(8000, 'a')))
  await cluster.time.advance(1000)
  const other = cluster.nodes.find(({ id }) => id !== coordinator)
  assert.ok(other?.node)
  other.disk.readStallMs = 20_000
  const { siblings } = await cluster.settle(other.node.data.get('c', 'k', { timeoutMs: 500 }))
  assert.equal(String(siblings[0]?.value), 'a'.repeat(8000))
})
