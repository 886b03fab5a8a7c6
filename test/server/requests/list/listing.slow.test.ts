import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { keyOf } from '../../../../server/replica/object-key.ts'
import type { ScanRequest } from '../../../../server/requests/list/key-scan.ts'
import { SimCluster } from '../../../sim/world/sim-cluster.ts'
import { atOnce } from '../../../sim/world/sim-disk.ts'

const settings = ['hints.enabled=false', 'repair.enabled=false', 'readRepair.mode=off']
const bucket = Buffer.from('bucket')
const nothing = { versions: [], localActor: null }
const start = { partition: 0, from: Buffer.alloc(0) }
const everything: ScanRequest = {
  bucket,
  prefix: Buffer.alloc(0),
  limit: 1000,
  cursor: start,
  r: 'quorum',
  sloppy: true,
  timeoutMs: 5000
}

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
      atOnce(() => store.mutate(row, () => ({ next: nothing, result: null }))).durable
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
    const { keys } = await cluster.settle(cluster.nodeAt(0).requests.keyScan.page(everything))
    assert.deepEqual(keys.toSorted(), ['a', 'b'])
    isFlooded = false
    await stop(cluster)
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
    const page = await cluster.settle(
      cluster.nodeAt(0).requests.keyScan.page({ ...everything, r: 1 })
    )
    assert.deepEqual(page.keys.toSorted(), ['a', 'b'])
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
    const page = await cluster.settle(cluster.nodeAt(0).requests.keyScan.page(everything))
    assert.deepEqual(page.keys.toSorted(), ['a', 'b'])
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
    const { requests, data, clock } = cluster.nodeAt(0)
    const startedMs = clock.monotonic()
    const timeoutMs = 50
    const listing = requests.keyScan.page({ ...everything, r: 1, timeoutMs })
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
    const { requests, membership, cluster: metadata, peers } = cluster.nodeAt(0)
    await cluster.settle(membership.stage({ replicas: 2 }))
    const { digest } = await cluster.settle(membership.plan())
    const committing = membership.commit({ digest, force: true })
    const { mock } = t.mock.method(peers, 'ask')
    // One of these listings is waiting when the change comes into force.
    while (metadata.ring.phase !== 'handover') {
      const listing = requests.keyScan.page({ ...everything, r: 'all', timeoutMs: 100 })
      await assert.rejects(cluster.settle(listing), { code: 'timeout' })
    }
    const scans = mock.calls.filter(({ arguments: [, , body] }) => body.kind === 'listKeys')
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
      let cursor: ScanRequest['cursor'] | null = start
      while (cursor !== null) {
        const request: ScanRequest = { ...everything, limit, cursor }
        const page = await cluster.settle(cluster.nodeAt(0).requests.keyScan.page(request))
        assert.ok(page.keys.length <= limit, `${page.keys.length} keys for limit ${limit}`)
        found.push(...page.keys)
        cursor = page.next
      }
      assert.deepEqual(found.sort(), keys.toSorted())
    }
    await stop(cluster)
  })

  it('ends a slow page early with a cursor, and resumes there', async () => {
    const cluster = new SimCluster({ seed: 2, nodes: 3, partitions: 8, settings })
    assert.equal(await cluster.start(), true)
    const keys = Array.from({ length: 30 }, (_, i) => `key ${i}`)
    await write(cluster, keys)
    for (const other of ['n2', 'n3']) {
      cluster.network.setLatency('n1', other, { minMs: 100, maxMs: 100 })
    }
    const found: string[] = []
    let cursor: ScanRequest['cursor'] | null = start
    let pages = 0
    for (; cursor !== null; pages++) {
      const request: ScanRequest = { ...everything, timeoutMs: 1000, cursor }
      const beganMs = cluster.time.nowMs
      const page = await cluster.settle(cluster.nodeAt(0).requests.keyScan.page(request))
      assert.ok(cluster.time.nowMs - beganMs <= 1000, 'a page keeps to its time')
      found.push(...page.keys)
      cursor = page.next
    }
    assert.deepEqual(found.sort(), keys.toSorted())
    assert.ok(pages > 1 && pages < 8, `${pages} pages`)
    await stop(cluster)
  })

  it('advances with each page even on a slow disk', async () => {
    const cluster = new SimCluster({ seed: 2, nodes: 1, partitions: 8, settings })
    assert.equal(await cluster.start(), true)
    const { store, requests, data } = cluster.nodeAt(0)
    const put = { contentType: 'text/plain', meta: [], w: 1, value: Buffer.from('v') } as const
    const keys = Array.from({ length: 30 }, (_, i) => `key ${i}`)
    for (const key of keys) await cluster.settle(data.put('bucket', key, put))
    const read = store.scan.bind(store)
    let last = Promise.resolve()
    store.scan = (range, limit) => {
      last = last.then(() => new Promise((done) => void cluster.time.schedule(done, 400)))
      return last.then(() => read(range, limit))
    }
    const found: string[] = []
    let cursor: ScanRequest['cursor'] | null = start
    while (cursor !== null) {
      const request: ScanRequest = { ...everything, r: 1, timeoutMs: 1000, cursor }
      const page = await cluster.settle(requests.keyScan.page(request))
      found.push(...page.keys)
      cursor = page.next
    }
    assert.deepEqual(found.sort(), keys.toSorted())
    await stop(cluster)
  })

  it('scans sparse partitions in parallel', async () => {
    const cluster = new SimCluster({ seed: 6, nodes: 3, partitions: 256, settings })
    assert.equal(await cluster.start(), true)
    const keys = Array.from({ length: 100 }, (_, i) => `key ${i}`)
    await write(cluster, keys)
    for (const other of ['n2', 'n3']) {
      cluster.network.setLatency('n1', other, { minMs: 10, maxMs: 10 })
    }
    const beganMs = cluster.time.nowMs
    const page = await cluster.settle(cluster.nodeAt(0).requests.keyScan.page(everything))
    assert.deepEqual(page.keys.toSorted(), keys.toSorted())
    assert.equal(page.next, null)
    assert.ok(cluster.time.nowMs - beganMs < 500, 'fewer than 25 round trips')
    await stop(cluster)
  })

  it('skips a hanging replica, and times out if too many hang', async () => {
    const cluster = new SimCluster({ seed: 3, nodes: 5, partitions: 8, settings })
    assert.equal(await cluster.start(), true)
    const keys = Array.from({ length: 30 }, (_, i) => `key ${i}`)
    await write(cluster, keys)
    cluster.nodes[1]?.pause()
    const page = await cluster.settle(cluster.nodeAt(0).requests.keyScan.page(everything))
    assert.ok(page.keys.length > 0)
    for (const hanging of [2, 3]) cluster.nodes[hanging]?.pause()
    const beganMs = cluster.time.nowMs
    const refused = cluster.nodeAt(0).requests.keyScan.page({ ...everything, timeoutMs: 400 })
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
      const refused = first.requests.keyScan.page({ ...everything, r })
      const [answer] = await cluster.settle(Promise.allSettled([refused]))
      assert.ok(answer?.status === 'rejected', `${r} is not met`)
      assert.equal(answer.reason.code, 'quorum_unavailable')
      const { needed, answered, asked, down } = answer.reason.details
      assert.deepEqual([needed, answered, asked], [2, 1, 2], 'of the region that fell short')
      assert.deepEqual(down, ['n2'])
    }
    const elsewhere = cluster.nodeAt(2).requests.keyScan.page({ ...everything, r: 'local_quorum' })
    assert.deepEqual((await cluster.settle(elsewhere)).keys, ['key'])
    await stop(cluster)
  })

  it('decides expiry by the clock of the coordinator, as reads do', async () => {
    const cluster = new SimCluster({ seed: 9, nodes: 5, partitions: 8, settings })
    assert.equal(await cluster.start(), true)
    const { data, requests } = cluster.nodeAt(0)
    const put = { contentType: 'text/plain', meta: [], w: 'all', value: Buffer.from('v') } as const
    const keys = Array.from({ length: 20 }, (_, i) => `key ${i}`)
    for (const key of keys) {
      await cluster.settle(data.put('bucket', key, { ...put, ttlSeconds: 3600 }))
    }
    for (const node of cluster.nodes.slice(1)) node.jumpClock(7_200_000)
    for (const key of keys) {
      assert.equal((await cluster.settle(data.get('bucket', key, {}))).state, 'found')
    }
    const { keys: listed } = await cluster.settle(requests.keyScan.page(everything))
    assert.deepEqual(listed.toSorted(), keys.toSorted())
    await stop(cluster)
  })
})
