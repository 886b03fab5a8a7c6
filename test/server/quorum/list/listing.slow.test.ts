import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { noBytes } from '../../../../core/bytes.ts'
import { pause } from '../../../../core/waiting.ts'
import type { Outcome, Request } from '../../../../server/peers/requests.ts'
import { keyOf } from '../../../../storage/rows/object-key.ts'
import { illnesses } from '../../../simulator/faults/illnesses.ts'
import { SimCluster } from '../../../simulator/world/sim-cluster.ts'
import { loadAndPut, loaded, writeOf } from '../../../storage/open-store.ts'
import { type ListedPage, listPage, type PageQuery } from '../../../support/list-page.ts'

const settings = ['hints.enabled=false', 'repair.enabled=false', 'readRepair.mode=off']
const bucket = Buffer.from('bucket')
const nothing = { versions: [], localActor: null }

async function stop(cluster: SimCluster): Promise<void> {
  for (const node of cluster.nodes) await cluster.settle(node.stop())
}

async function write(cluster: SimCluster, keys: readonly string[]): Promise<void> {
  const put = { contentType: 'text/plain', meta: [], w: 'all', value: Buffer.from('v') } as const
  for (const key of keys) await cluster.settle(cluster.nodeAt(0).data.put('bucket', key, put))
}

/** Removes the rows from one replica. */
async function lose(cluster: SimCluster, index: number, keys: readonly string[]): Promise<void> {
  const { store } = cluster.nodeAt(index)
  for (const key of keys) {
    const row = keyOf(bucket, Buffer.from(key))
    await cluster.settle(
      loaded(store, row, () => store.mutate(row, () => ({ next: nothing, result: null })).durable)
    )
  }
}

/** Restarts the first node with modified rows. */
async function changeRows(
  cluster: SimCluster,
  change: (image: Map<string, Buffer>) => void
): Promise<void> {
  const [node] = cluster.nodes
  assert.ok(node)
  await cluster.settle(node.stop())
  const image = new Map(node.disk.copy())
  change(image)
  node.replaceDisk(image)
  void node.start()
  assert.equal(await cluster.untilReady(60_000), true)
}

describe('a listing in a simulated cluster', () => {
  it('uses the other replicas if the coordinator cannot open its files', async () => {
    const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8, settings })
    const { disk } = cluster.nodes[0] ?? assert.fail()
    const open = disk.open.bind(disk)
    let isFlooded = false
    disk.open = async (timers) => {
      const database = await open(timers)
      const slice: typeof database.slice = (from, to, limit) =>
        isFlooded
          ? Promise.reject(new Error('IO error: db/000005.ldb: Too many open files'))
          : database.slice(from, to, limit)
      return { ...database, slice }
    }
    assert.equal(await cluster.start(), true)
    await write(cluster, ['a', 'b'])
    isFlooded = true
    const { keys } = await cluster.settle(listPage(cluster.nodeAt(0), 'bucket'))
    assert.deepEqual(keys.toSorted(), ['a', 'b'])
    isFlooded = false
    await stop(cluster)
  })

  it('reads only the hints of its page, in both directions', async (t) => {
    const cluster = new SimCluster({
      seed: 1,
      nodes: 5,
      partitions: 8,
      settings: ['repair.enabled=false']
    })
    assert.equal(await cluster.start(), true)
    for (const host of cluster.nodes.slice(3)) host.crash()
    await cluster.time.advance(5000)
    const keys = Array.from({ length: 600 }, (_, i) => `k${1000 + i}`)
    await write(cluster, keys)
    const scans = [0, 1, 2].map((i) => t.mock.method(cluster.nodeAt(i).store, 'scanSystemRows'))
    for (const reverse of [false, true]) {
      const page = await cluster.settle(
        listPage(cluster.nodeAt(0), 'bucket', { limit: 5, reverse, sloppy: true })
      )
      assert.deepEqual(page.keys, (reverse ? keys.toReversed() : keys).slice(0, 5))
    }
    const slices = scans.flatMap(({ mock }) => mock.calls.map(({ result }) => result))
    const rows = (await Promise.all(slices)).flatMap((slice) => slice?.rows ?? []).length
    assert.ok(rows > 0 && rows < 100, `the holders have read ${rows} rows`)
  })

  it('gets the hints and the counters of long names in parts that fit a message', async (t) => {
    const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8, settings })
    assert.equal(await cluster.start(), true)
    const { handoff, counts } = cluster.nodeAt(1)
    const names = Array.from({ length: 1000 }, (_, i) => Buffer.from(`${i}`.padStart(10_000, '0')))
    t.mock.getter(handoff.store, 'targets', () => ['n3'])
    t.mock.method(handoff.store, 'listKeys', async () => ({ keys: names, rest: null }))
    const all = names.map((name) => ({ bucket: name, keys: 1, bytes: 1, expiring: 0 }))
    t.mock.method(counts, 'read', async () => ({ counts: all.toReversed(), next: null }))
    const ask = (request: Request) =>
      cluster.settle(
        new Promise<Outcome>((done) =>
          cluster.nodeAt(0).peers.request('n2', 'bulk', request, 10_000, done)
        )
      )

    const range = { bucket, start: noBytes, end: noBytes, reverse: false }
    const hints = await ask({
      kind: 'listKeys',
      senders: [],
      objectBytes: 0,
      withDetails: false,
      workMs: 0,
      ...range,
      limit: 1000,
      nowMs: 0,
      hintsFor: ['n3'],
      withDead: false
    })
    assert.ok(hints.kind === 'keysListed' && hints.keys.length > 0)
    assert.equal(names[hints.keys.length - 1]?.equals(hints.last), true)
    const sizes = await ask({
      kind: 'countBuckets',
      names: [],
      partitions: [0],
      from: noBytes,
      to: noBytes,
      limit: 1000
    })
    assert.ok(sizes.kind === 'bucketsCounted' && sizes.buckets.length > 0)
    assert.equal(names[sizes.buckets.length]?.equals(sizes.next), true)
  })

  it('includes keys whose rows are damaged on the coordinator', async () => {
    const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8, settings })
    assert.equal(await cluster.start(), true)
    await write(cluster, ['a', 'b'])
    await changeRows(cluster, (image) => {
      const row = keyOf(bucket, Buffer.from('a')).id
      const bytes = Buffer.from(image.get(row) ?? [])
      image.set(row, bytes.fill(0xff, bytes.length - 1))
    })
    const page = await cluster.settle(listPage(cluster.nodeAt(0), 'bucket', { r: 1 }))
    assert.deepEqual(page.keys, ['a', 'b'])
    await stop(cluster)
  })

  it('lists a key once even if a bit flip has misplaced one of its rows', async () => {
    const cluster = new SimCluster({ seed: 7, nodes: 3, partitions: 8, settings })
    assert.equal(await cluster.start(), true)
    await write(cluster, ['a', 'b'])
    await changeRows(cluster, (image) => {
      const { id, row } = keyOf(bucket, Buffer.from('a'))
      const flipped = Buffer.from(row)
      flipped.writeUInt8(flipped.readUInt8(8) ^ 1, 8)
      image.set(flipped.toString('latin1'), image.get(id) ?? Buffer.alloc(0))
      image.delete(id)
    })
    const page = await cluster.settle(listPage(cluster.nodeAt(0), 'bucket'))
    assert.deepEqual(page.keys, ['a', 'b'])
    await stop(cluster)
  })

  it('respects its timeout on a node that has just started', async () => {
    const latencyMs = { minMs: 150, maxMs: 150 }
    const cluster = new SimCluster({ seed: 8, nodes: 3, partitions: 8, settings, latencyMs })
    assert.equal(await cluster.start(), true)
    cluster.nodes[0]?.crash()
    void cluster.nodes[0]?.start()
    // The node has not heard the watermarks of the other replicas yet.
    await cluster.time.advance(latencyMs.minMs)
    const { data, clock } = cluster.nodeAt(0)
    const startedMs = clock.monotonic()
    const timeoutMs = 50
    const listing = listPage(cluster.nodeAt(0), 'bucket', { r: 1, timeoutMs })
    const reading = data.get('bucket', 'a', { r: 1, timeoutMs })
    const answers = await cluster.settle(Promise.allSettled([listing, reading]))
    for (const answer of answers)
      assert.equal(answer.status === 'rejected' && answer.reason.code, 'timeout')
    assert.ok(clock.monotonic() - startedMs <= 2 * timeoutMs)
    await stop(cluster)
  })

  it('sends no request after its deadline if the ring changes while it waits', async (t) => {
    const latencyMs = { minMs: 150, maxMs: 150 }
    const cluster = new SimCluster({ seed: 8, nodes: 3, partitions: 8, settings, latencyMs })
    assert.equal(await cluster.start(), true)
    const { membership, cluster: metadata, peers } = cluster.nodeAt(0)
    await cluster.settle(membership.stage({ replicas: 2 }))
    const { digest } = await cluster.settle(membership.plan())
    const committing = membership.commit({ digest, force: true })
    const { mock } = t.mock.method(peers, 'ask')
    // One of these listings is waiting when the change comes into force.
    while (metadata.ring.phase !== 'handover') {
      const listing = listPage(cluster.nodeAt(0), 'bucket', { r: 'all', timeoutMs: 100 })
      await assert.rejects(cluster.settle(listing), { code: 'timeout' })
    }
    const scans = mock.calls.filter(({ arguments: [, , body] }) =>
      /^(list|digest)Keys$/.test(body.kind)
    )
    assert.ok(scans.length > 0)
    for (const scan of scans) assert.notEqual(scan.arguments[3], 0, 'the request has time left')
    await cluster.settle(committing)
    await stop(cluster)
  })

  it('respects its limit and misses no key if the replicas hold different keys', async () => {
    const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8, settings })
    assert.equal(await cluster.start(), true)
    const keys = Array.from({ length: 60 }, (_, i) => `key ${i}`)
    await write(cluster, keys)
    const everySecond = (from: number) => keys.filter((_, i) => i % 2 === from)
    await lose(cluster, 0, everySecond(0))
    await lose(cluster, 1, everySecond(1))
    for (const limit of [1, 4, 10]) {
      const found: string[] = []
      let after: ListedPage['last'] | undefined
      while (after !== null) {
        const request: PageQuery = { limit, after }
        const page = await cluster.settle(listPage(cluster.nodeAt(0), 'bucket', request))
        assert.ok(page.keys.length <= limit, `${page.keys.length} keys for limit ${limit}`)
        found.push(...page.keys)
        after = page.last
      }
      assert.deepEqual(found, keys.toSorted())
    }
    await stop(cluster)
  })

  it('ends a slow page early with a cursor, and resumes there', async () => {
    const cluster = new SimCluster({ seed: 2, nodes: 3, partitions: 8, settings })
    assert.equal(await cluster.start(), true)
    const keys = Array.from({ length: 150 }, (_, i) => `key ${i}`)
    await write(cluster, keys)
    // Every key must now be read, which takes a round trip for each group of keys.
    await lose(cluster, 0, keys)
    for (const other of ['n2', 'n3']) {
      cluster.network.setLatency('n1', other, { minMs: 100, maxMs: 100 })
    }
    const found: string[] = []
    let after: ListedPage['last'] | undefined
    let pages = 0
    for (; after !== null; pages++) {
      const request: PageQuery = { timeoutMs: 1000, after }
      const beganMs = cluster.time.nowMs
      const page = await cluster.settle(listPage(cluster.nodeAt(0), 'bucket', request))
      assert.ok(cluster.time.nowMs - beganMs <= 1000, 'a page keeps to its time')
      found.push(...page.keys)
      after = page.last
    }
    assert.deepEqual(found, keys.toSorted())
    assert.ok(pages > 1 && pages < 8, `${pages} pages`)
    await stop(cluster)
  })

  it('fills its page behind more tombstones than one answer holds', async () => {
    const cluster = new SimCluster({ seed: 2, nodes: 1, partitions: 8, settings })
    assert.equal(await cluster.start(), true)
    const node = cluster.nodeAt(0)
    const dead = Array.from({ length: 4200 }, (_, i) => keyOf(bucket, Buffer.from(`dead ${i}`)))
    await cluster.settle(
      Promise.all(
        dead.map((key) => loadAndPut(node.store, key, writeOf(null), 64, node.clock.now()))
      )
    )
    const value = { contentType: 'text/plain', meta: [], w: 1, value: Buffer.from('v') } as const
    for (const key of ['a', 'z']) await cluster.settle(node.data.put('bucket', key, value))
    for (const reverse of [false, true]) {
      const page = await cluster.settle(listPage(node, 'bucket', { r: 1, limit: 2, reverse }))
      assert.deepEqual(page, { keys: reverse ? ['z', 'a'] : ['a', 'z'], last: null })
    }
    await stop(cluster)
  })

  it('asks each node once, and loads no row beyond its page', async (t) => {
    const cluster = new SimCluster({ seed: 6, nodes: 5, partitions: 256, settings })
    assert.equal(await cluster.start(), true)
    const keys = Array.from({ length: 100 }, (_, i) => `key ${100 + i}`)
    await write(cluster, [...keys, 'other'])
    const asked = t.mock.method(cluster.nodeAt(0).peers, 'request').mock
    const loaded = t.mock.method(cluster.nodeAt(1).store, 'withRows').mock
    const query = { prefix: 'key', end: 'key 190', reverse: true, limit: 5 }
    const page = await cluster.settle(listPage(cluster.nodeAt(0), 'bucket', query))
    assert.deepEqual(page.keys, keys.slice(85, 90).reverse())
    const requests = asked.calls.filter(({ arguments: [, , { kind }] }) =>
      /^(listKeys|digestKeys|read)$/.test(kind)
    )
    assert.deepEqual(requests.map(({ arguments: [id] }) => id).sort(), ['n2', 'n3', 'n4', 'n5'])
    assert.ok(loaded.callCount() <= query.limit + 1)
    await stop(cluster)
  })

  it('brings only the small values on which the quorum agrees', async () => {
    const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8, settings })
    assert.equal(await cluster.start(), true)
    await write(cluster, ['agreed', 'differs'])
    await lose(cluster, 1, ['differs'])
    const large = {
      contentType: 'text/plain',
      meta: [],
      w: 'all',
      value: Buffer.alloc(5000)
    } as const
    await cluster.settle(cluster.nodeAt(0).data.put('bucket', 'large', large))
    const query = { values: true, r: 'all' } as const
    const { keys, brought = new Map() } = await cluster.settle(
      listPage(cluster.nodeAt(0), 'bucket', query)
    )
    assert.deepEqual([keys, [...brought.keys()]], [['agreed', 'differs', 'large'], ['agreed']])
    await stop(cluster)
  })

  it('returns a short page if the replicas cannot scan the whole in time', async (t) => {
    const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8, settings })
    assert.equal(await cluster.start(), true)
    const keys = Array.from({ length: 1500 }, (_, i) => `key ${1000 + i}`)
    await write(cluster, keys)
    for (const { store } of [0, 1, 2].map((index) => cluster.nodeAt(index))) {
      const scan = store.scanReadableSystemRows.bind(store)
      const slowScan: typeof scan = (range, limit) =>
        pause(cluster.time.timers, 100).then(() => scan(range, limit))
      t.mock.method(store, 'scanReadableSystemRows', slowScan)
    }
    const page = await cluster.settle(
      listPage(cluster.nodeAt(0), 'bucket', { limit: 2000, timeoutMs: 500 })
    )
    assert.ok(page.keys.length > 0 && page.last !== null)
    assert.deepEqual(page.keys, keys.slice(0, page.keys.length))
    await stop(cluster)
  })

  it('passes a slow replica by, and stops asking it', async (t) => {
    const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8, settings })
    assert.equal(await cluster.start(), true)
    await write(cluster, ['a', 'b'])
    const list = () => cluster.settle(listPage(cluster.nodeAt(0), 'bucket', { values: true }))
    for (let i = 0; i < 10; i++) await list()
    const cure = illnesses['has a slow link'].begin(cluster, cluster.nodes[1] ?? assert.fail())
    for (let i = 0; i < 100; i++) {
      const startMs = cluster.time.nowMs
      assert.equal((await list()).brought?.size, 2)
      assert.ok(cluster.time.nowMs - startMs < 100, 'no page waits for the slow replica')
      await cluster.time.advance(100)
    }
    const asked = t.mock.method(cluster.nodeAt(0).peers, 'ask').mock
    await list()
    assert.equal(
      asked.calls.find(({ arguments: [, , { kind }] }) => /^(list|digest)Keys$/.test(kind))
        ?.arguments[0],
      'n3'
    )
    cure()
    await stop(cluster)
  })

  it('counts fallbacks for replicas that are down, as a read does', async () => {
    const cluster = new SimCluster({ seed: 6, nodes: 5, partitions: 8 })
    assert.equal(await cluster.start(), true)
    await write(cluster, ['before'])
    for (const down of [3, 4]) cluster.nodes[down]?.crash()
    const node = cluster.nodeAt(0)
    await cluster.time.runUntil(() => !node.peers.isUp('n4') && !node.peers.isUp('n5'), 60_000)
    await write(cluster, ['during'])
    assert.deepEqual((await cluster.settle(listPage(node, 'bucket'))).keys, ['before', 'during'])
    const strict = listPage(node, 'bucket', { sloppy: false })
    const [answer] = await cluster.settle(Promise.allSettled([strict]))
    assert.equal(answer?.status === 'rejected' && answer.reason.code, 'quorum_unavailable')
    await stop(cluster)
  })

  it('skips a hanging replica, and times out if too many hang', async () => {
    const cluster = new SimCluster({ seed: 3, nodes: 5, partitions: 8, settings })
    assert.equal(await cluster.start(), true)
    const keys = Array.from({ length: 30 }, (_, i) => `key ${i}`)
    await write(cluster, keys)
    cluster.nodes[1]?.pause()
    const page = await cluster.settle(listPage(cluster.nodeAt(0), 'bucket'))
    assert.deepEqual(page.keys, keys.toSorted())
    for (const hanging of [2, 3]) cluster.nodes[hanging]?.pause()
    const beganMs = cluster.time.nowMs
    const refused = listPage(cluster.nodeAt(0), 'bucket', { timeoutMs: 400 })
    const [answer] = await cluster.settle(Promise.allSettled([refused]))
    assert.equal(answer?.status === 'rejected' && answer.reason.code, 'timeout')
    assert.ok(cluster.time.nowMs - beganMs < 500, 'the time is that of the whole call')
    for (const hanging of [1, 2, 3]) cluster.nodes[hanging]?.resume()
    await stop(cluster)
  })

  it('needs exactly the regions that the quorum names', async () => {
    const regional = [...settings, 'replication.regions=eu=2,us=2']
    const regions = ['eu', 'eu', 'us', 'us']
    const cluster = new SimCluster({ seed: 4, nodes: 4, settings: regional, regions })
    assert.equal(await cluster.start(), true)
    await write(cluster, ['key'])
    cluster.nodes[1]?.crash()
    const first = cluster.nodeAt(0)
    await cluster.time.runUntil(() => !first.peers.isUp('n2'), 60_000)
    for (const r of ['local_quorum', 'each_quorum'] as const) {
      const refused = listPage(first, 'bucket', { r })
      const [answer] = await cluster.settle(Promise.allSettled([refused]))
      assert.ok(answer?.status === 'rejected', `${r} is not met`)
      assert.equal(answer.reason.code, 'quorum_unavailable')
      const { needed, answered, asked, down } = answer.reason.details
      assert.deepEqual([needed, answered, asked], [2, 1, 2], 'of the region that fell short')
      assert.deepEqual(down, ['n2'])
    }
    const elsewhere = listPage(cluster.nodeAt(2), 'bucket', { r: 'local_quorum' })
    assert.deepEqual((await cluster.settle(elsewhere)).keys, ['key'])
    await stop(cluster)
  })

  it('decides expiry by the clock of the coordinator, as reads do', async () => {
    const cluster = new SimCluster({ seed: 9, nodes: 5, partitions: 8, settings })
    assert.equal(await cluster.start(), true)
    const { data } = cluster.nodeAt(0)
    const put = { contentType: 'text/plain', meta: [], w: 'all', value: Buffer.from('v') } as const
    const keys = Array.from({ length: 20 }, (_, i) => `key ${i}`)
    for (const key of keys) {
      await cluster.settle(data.put('bucket', key, { ...put, ttlSeconds: 3600 }))
    }
    for (const node of cluster.nodes.slice(1)) node.skewTime(7_200_000)
    for (const key of keys) {
      assert.equal((await cluster.settle(data.get('bucket', key, {}))).state, 'found')
    }
    const { keys: listed } = await cluster.settle(listPage(cluster.nodeAt(0), 'bucket'))
    assert.deepEqual(listed.toSorted(), keys.toSorted())
    await stop(cluster)
  })
})
