import assert from 'node:assert/strict'
import { test } from 'node:test'
import { changeBucket, ensureProperties } from '../../../server/data/change-bucket.ts'
import { parseOperations } from '../../../storage/documents/patch.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import { listPage } from '../../support/list-page.ts'

const value = { value: Buffer.from('v'), contentType: 'text/plain', meta: [] }
const available = { r: 'available', w: 'available' } as const

async function start(nodes = 3, settings = []) {
  const cluster = new SimCluster({ seed: 1, nodes, partitions: 8, settings })
  assert.equal(await cluster.start(), true)
  await cluster.time.advance(5000)
  const [n1, n2, n3] = cluster.nodes.map((_, i) => cluster.nodeAt(i))
  /** Resolves with the result of a call, its mark and its duration. */
  const run = async (call) => {
    const startedMs = cluster.time.nowMs
    let isMinority = false
    const onMinority = () => {
      isMinority = true
    }
    const result = await cluster.settle(call({ onMinority }))
    return { result, isMinority, tookMs: cluster.time.nowMs - startedMs }
  }
  const forLinksOf = (node, change) => {
    for (const { id } of cluster.nodes) if (id !== node.id) change(node.id, id)
  }
  const cut = (node) => forLinksOf(node, (a, b) => cluster.network.cut(a, b))
  const slow = (node, ms) =>
    forLinksOf(node, (a, b) => cluster.network.setLatency(a, b, { minMs: ms, maxMs: ms }))
  return { cluster, n1, n2, n3, run, cut, slow }
}

async function startShop(nodes?: number) {
  const shop = await start(nodes)
  await shop.run(() => changeBucket(shop.n1, 'carts', { type: 'crdt', ...available }))
  await shop.run(() => changeBucket(shop.n1, 'plain', available))
  await shop.cluster.time.advance(3000)
  return shop
}

function edit({ data }, op, item, options) {
  const operations = parseOperations([{ op, path: '/items', value: item }])
  return data.patch('carts', 'cart', { operations, ...options })
}

const itemsOf = ({ siblings }) => JSON.parse(String(siblings[0].value)).items ?? []

/** Each kind of call on a node, with the number of its steps that wait for other nodes. */
const callsOn = (node) => [
  ['put', 1, (options) => node.data.put('plain', 'k', { ...value, ...options })],
  ['get', 1, (options) => node.data.get('plain', 'k', options)],
  ['listing', 1, (options) => listPage(node, 'plain', { r: 'available', ...options })],
  ['delete', 2, (options) => node.data.delete('plain', 'k', options)],
  ['add', 1, (options) => edit(node, 'add', 'tea', options)],
  ['remove', 2, (options) => edit(node, 'remove', 'tea', options)]
]

test('no answer has the mark while a majority is there', async () => {
  const { n1, n3, run, cut } = await startShop()
  cut(n3)
  for (const [name, , call] of callsOn(n1)) assert.equal((await run(call)).isMinority, false, name)
})

test('each call waits a second for a silent majority, and then answers with the mark', async () => {
  for (const index of callsOn(null).keys()) {
    const { n3, run, cut } = await startShop()
    await run((options) => edit(n3, 'add', 'tea', options))
    cut(n3)
    const [name, steps, call] = callsOn(n3)[index]
    const { isMinority, tookMs } = await run(call)
    assert.equal(isMinority, true, name)
    assert.ok(tookMs >= 1000 && tookMs < steps * 1000 + 200, `${name} took ${tookMs} ms`)
  }
})

test('no call waits for a majority that is known to be out of reach', async () => {
  const { cluster, n3, run, cut } = await startShop()
  cut(n3)
  await cluster.time.advance(20_000)
  for (const [name, , call] of callsOn(n3)) {
    const { isMinority, tookMs } = await run(call)
    assert.deepEqual([isMinority, tookMs < 200], [true, true], `${name} took ${tookMs} ms`)
  }
})

test('a short timeout leaves time for the answer of a minority', async () => {
  const { n3, run, cut } = await startShop()
  cut(n3)
  for (const [name, , call] of callsOn(n3).slice(0, 4))
    assert.ok((await run((options) => call({ ...options, timeoutMs: 400 }))).isMinority, name)
})

test('an item that was added through one node is gone after its removal through a slow one', async () => {
  const { cluster, n1, n3, run, slow } = await startShop()
  slow(n3, 300)
  for (let item = 0; item < 10; item++) {
    await run((options) => edit(n1, 'add', item, options))
    assert.equal((await run((options) => edit(n3, 'remove', item, options))).isMinority, false)
  }
  await cluster.time.advance(10_000)
  assert.deepEqual(
    itemsOf((await run(() => n1.data.get('carts', 'cart', { r: 'all' }))).result),
    []
  )
})

test('the writes of both sides of a split are kept', async () => {
  const { cluster, n1, n3, run, cut } = await startShop()
  cut(n3)
  await run((options) => edit(n1, 'add', 'milk', options))
  await run((options) => edit(n3, 'add', 'tea', options))
  cluster.network.healAll()
  await cluster.time.advance(30_000)
  const { result, isMinority } = await run((options) => n1.data.get('carts', 'cart', options))
  assert.deepEqual([itemsOf(result), isMinority], [['milk', 'tea'], false])
})

test('a write that is forwarded to a replica without a majority has the mark', async () => {
  const { cluster, n1, run } = await startShop(4)
  const { partition } = n1.trees.leafOf(n1.data.checkKey('plain', 'k'))
  const [reached, ...others] = n1.cluster.ring.replicas(partition)
  const away = cluster.nodes.find(({ id }) => id !== reached && !others.includes(id)).node
  for (const id of others) for (const near of [reached, away.id]) cluster.network.cut(id, near)
  await cluster.time.advance(20_000)
  const strict = { sloppy: false }
  const put = await run((options) =>
    away.data.put('plain', 'k', { ...value, ...strict, ...options })
  )
  assert.deepEqual([put.isMinority, put.result.coordinator], [true, reached])
  const get = await run((options) => away.data.get('plain', 'k', { ...strict, ...options }))
  assert.deepEqual([get.isMinority, get.result.state], [true, 'found'])
})

test('w=available is enough for a delete, but an r that the request names still holds', async () => {
  const { cluster, n3, run, cut } = await start()
  cut(n3)
  await cluster.time.advance(20_000)
  const remove = (options) => n3.data.delete('b', 'k', { w: 'available', ...options })
  assert.equal((await run(remove)).isMinority, true)
  const refused = { code: 'quorum_unavailable' }
  await assert.rejects(cluster.settle(remove({ r: 'quorum' })), refused)
  await assert.rejects(cluster.settle(n3.data.put('b', 'k', value)), refused)
})

test('a consistent bucket never answers with a minority', async () => {
  const { cluster, n1, n3, run, cut } = await start()
  await run(() => changeBucket(n1, 'plain', { type: 'consistent' }))
  await cluster.time.advance(3000)
  cut(n3)
  await cluster.time.advance(20_000)
  for (const [name, , call] of callsOn(n3).slice(0, 4))
    await assert.rejects(
      run((options) => call({ ...options, ...available })),
      /replica/,
      name
    )
})

test('setting the properties that a bucket has needs no majority, and any other change does', async () => {
  const { cluster, n3, run, cut } = await startShop()
  const ensure = (change) =>
    run(({ onMinority }) => ensureProperties(n3, 'carts', change, onMinority))
  const present = { type: 'crdt', ttlSeconds: null, maxKeys: null, ...available }
  assert.equal((await ensure(present)).isMinority, false)
  cut(n3)
  assert.equal((await ensure(present)).isMinority, true)
  await cluster.time.advance(20_000)
  assert.equal((await ensure({ type: 'crdt' })).isMinority, true)
  for (const other of [{ ttlSeconds: 60 }, { type: 'lww' }, { w: null }])
    await assert.rejects(ensure({ ...present, ...other }), { code: 'quorum_unavailable' })
})

test('setting the present properties waits a second for slow links, and cannot undo a later change', async () => {
  const { cluster, n1, n3, run, slow } = await startShop()
  slow(n3, 1500)
  const { isMinority, tookMs } = await run(({ onMinority }) =>
    ensureProperties(n3, 'carts', { type: 'crdt', ttlSeconds: null }, onMinority)
  )
  assert.deepEqual({ isMinority, tookMs }, { isMinority: true, tookMs: 1000 })
  await run(() => changeBucket(n1, 'carts', { ttlSeconds: 60 }))
  await cluster.time.advance(30_000)
  for (const node of [n1, n3]) assert.equal(node.cluster.propertiesOf('carts').ttlSeconds, 60)
})

test('below its feature level, requests and buckets are refused the quorum', async () => {
  const { n1, run } = await start(3, ['cluster.maxFeatureLevel=4'])
  const refused = { code: 'bad_parameter', message: /=available needs feature level 5.*upgrade/ }
  await assert.rejects(
    run(() => n1.data.get('b', 'k', available)),
    refused
  )
  await assert.rejects(
    run(() => n1.data.put('b', 'k', { ...value, ...available })),
    refused
  )
  await assert.rejects(
    run(() => changeBucket(n1, 'b', { w: 'available' })),
    refused
  )
})
