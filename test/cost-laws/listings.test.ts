import assert from 'node:assert/strict'
import { it, mock } from 'node:test'
import { sumOf } from '../../core/lists.ts'
import { changeBucket } from '../../server/data/change-bucket.ts'
import type { KeysListed } from '../../server/peers/requests.ts'
import { keysWithPrefix } from '../../storage/rows/key-index.ts'
import { SimCluster } from '../simulator/world/sim-cluster.ts'
import { listPage } from '../support/list-page.ts'

const value = { contentType: 'text/plain', meta: [], value: Buffer.from('v'), w: 'all' } as const

async function start(nodes = 3, partitions = 8) {
  const cluster = new SimCluster({ seed: 1, nodes, partitions })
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

for (const nodes of [3, 6]) {
  it(`a page of agreed small rows takes one round trip among ${nodes} members, and brings each value once`, async () => {
    const { cluster, node, write } = await start(nodes, 256)
    await write('k', 150)
    const list = () => cluster.settle(listPage(node, 'b', { limit: 100, values: true }))
    // The first pages measure the peers, and may ask more of them.
    for (let i = 0; i < 20; i++) await list()
    const members = cluster.nodes.map((_, i) => cluster.nodeAt(i))
    const loads = members.map(({ store }) => mock.method(store, 'withRows').mock)
    const standings = members.map(
      ({ replica }) => mock.method(replica.standings, 'standingOf').mock
    )
    const sent: { atMs: number; kind: string; objects: number }[] = []
    const ask = node.peers.request.bind(node.peers)
    const recording: typeof ask = (id, channel, body, timeoutMs, onOutcome, options) => {
      const one = {
        atMs: cluster.time.nowMs,
        kind: body.kind.replace('digest', 'list'),
        objects: 0
      }
      if (/^(listKeys|digestKeys|read|coordinateRead)$/.test(body.kind)) sent.push(one)
      const noting: typeof onOutcome = (outcome) => {
        const { keys = [] } = outcome as Partial<KeysListed>
        one.objects = keys.filter(({ object }) => object.length > 0).length
        onOutcome(outcome)
      }
      ask(id, channel, body, timeoutMs, noting, options)
    }
    mock.method(node.peers, 'request', recording)
    const { keys, brought = new Map() } = await list()
    assert.deepEqual([keys.length, brought.size], [100, 100])
    assert.deepEqual(new Set(sent.map(({ kind, atMs }) => `${kind} ${atMs}`)).size, 1)
    assert.ok(sent.length < nodes - 1, `${sent.length} peers were asked`)
    assert.ok(sumOf(sent, ({ objects }) => objects) <= (nodes === 3 ? 0 : 100))
    for (const { calls } of loads) {
      const ids = calls.map(({ arguments: [key] }) => key.id)
      assert.equal(new Set(ids).size, ids.length, 'no row is loaded twice')
    }
    for (const one of standings) assert.ok(one.callCount() < 64, 'no step visits every partition')
  })
}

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

for (const type of ['siblings', 'consistent'] as const) {
  it(`the details of large ${type} values take the round of their names, and load no value`, async () => {
    const { cluster, node } = await start(5, 64)
    await cluster.settle(changeBucket(node, 'b', { type }))
    const large = { ...value, value: Buffer.alloc(100_000), meta: [['a', 'b']] as const }
    for (let i = 0; i < 50; i++) await cluster.settle(node.data.put('b', `k${i}`, large))
    await cluster.time.advance(5000)
    const range = keysWithPrefix(node.data.checkBucket('b'))
    const terms = {
      range,
      limit: 100,
      r: 'quorum',
      sloppy: true,
      timeoutMs: 5000,
      withDead: false
    } as const
    const list = (withDetails: boolean) =>
      cluster.settle(node.requests.listings.page({ ...terms, withDetails }))
    // The first pages measure the peers, and may ask more of them.
    for (let i = 0; i < 20; i++) await list(false)
    const loads = cluster.nodes.map(
      (_, i) => mock.method(cluster.nodeAt(i).store, 'withValues').mock
    )
    const sent = mock.method(node.peers, 'request').mock
    const requestsOf = async (withDetails: boolean) => {
      sent.resetCalls()
      const { entries } = await list(withDetails)
      const kinds = sent.calls.map((call) => call.arguments[2].kind)
      return {
        entries,
        kinds: kinds.filter((kind) =>
          /^(listKeys|digestKeys|read|coordinateRead|propose)$/.test(kind)
        )
      }
    }
    const [names, details] = [await requestsOf(false), await requestsOf(true)]
    assert.deepEqual(details.kinds, names.kinds)
    assert.deepEqual(
      details.entries.map(({ valueBytes, versions }) => [
        valueBytes,
        versions[0]?.contentType,
        versions[0]?.meta
      ]),
      Array(50).fill([100_000, 'text/plain', [['a', 'b']]])
    )
    assert.equal(
      sumOf(loads, (one) => one.callCount()),
      0
    )
  })
}

it('a page brings the consistent values that are chosen, and leaves the others to a command', async () => {
  const { cluster, node, write } = await start()
  await cluster.settle(changeBucket(node, 'b', { type: 'consistent' }))
  const brought = async () => {
    const page = await cluster.settle(listPage(node, 'b', { limit: 100, values: true }))
    assert.equal(page.keys.length, 5)
    return [...(page.brought?.keys() ?? [])]
  }
  await write('kept', 3)
  await write('leased', 2, 1_000_000)
  const kept = ['kept1000', 'kept1001', 'kept1002']
  const isProven = (name: string) => {
    const key = node.data.checkKey('b', name)
    const [{ dot } = assert.fail()] = node.store.read(key)?.versions ?? []
    return node.replica.watermarks.atOrBelow(node.trees.leafOf(key).partition, dot)
  }
  assert.ok(await cluster.time.runUntil(() => [...kept, 'leased1000'].every(isProven), 600_000))
  assert.deepEqual(await brought(), kept)
  await cluster.settle(node.data.put('b', 'kept1000', value))
  await cluster.time.advance(50)
  assert.deepEqual(await brought(), kept.slice(1), 'all replicas have it, but no proof')
  await cluster.settle(cluster.nodes[2].stop())
  assert.deepEqual(await brought(), [])
})

it('a peer sends the keys of a page only if its digest differs', async () => {
  const { cluster, node, write } = await start()
  await write('k', 20)
  const list = () => cluster.settle(listPage(node, 'b', { limit: 100 }))
  for (let i = 0; i < 20; i++) await list()
  const asked = mock.method(node.peers, 'ask').mock
  const sentKeys = async () => {
    asked.resetCalls()
    const { keys } = await list()
    const calls = asked.calls.filter((call) => /^(list|digest)Keys$/.test(call.arguments[2].kind))
    const answers = (await Promise.all(calls.map(({ result }) => result))) as KeysListed[]
    return { listed: keys.length, sent: answers.map((answer) => answer.keys.length) }
  }
  assert.deepEqual(await sentKeys(), { listed: 20, sent: [0] })
  const key = node.data.checkKey('b', 'k1000')
  await cluster.settle(
    node.store.mutate(key, () => ({ next: { versions: [], localActor: null }, result: null }))
      .durable
  )
  assert.deepEqual(await sentKeys(), { listed: 20, sent: [0, 20] })
})
