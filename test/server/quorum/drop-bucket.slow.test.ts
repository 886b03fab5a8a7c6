import assert from 'node:assert/strict'
import { it } from 'node:test'
import { partitionOf } from '../../../ring/ring-position.ts'
import { changeBucket, dropBucket } from '../../../server/data/change-bucket.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import { learnDrop } from '../cluster/decided-records.ts'

const text = (value: string) => ({ contentType: 'text/plain', meta: [], value: Buffer.from(value) })

class TenantCluster extends SimCluster {
  static async with(keys: number, settings: readonly string[] = [], nodes = 3) {
    const cluster = new TenantCluster({ seed: 1, nodes, partitions: 8, settings })
    assert.ok(await cluster.start())
    await cluster.fill(keys)
    return cluster
  }

  fill(keys: number, w: 'all' | 'quorum' = 'all'): Promise<unknown> {
    const put = (_: unknown, i: number) =>
      this.nodeAt(0).data.put('b', `k${i}`, { ...text('old'), w })
    return this.settle(Promise.all(Array.from({ length: keys }, put)))
  }

  async valuesAt(index: number, key: string, r: 1 | 'quorum' = 'quorum'): Promise<string[]> {
    const { siblings } = await this.settle(this.nodeAt(index).data.get('b', key, { r }))
    return siblings.map(({ value }) => String(value)).sort()
  }

  /** Makes a change that the third node does not hear of, although it is connected. */
  async withoutThird(change: (index: number) => unknown): Promise<void> {
    for (const index of [0, 1]) change(index)
    await this.settle(this.nodeAt(0).cluster.table.persisted)
  }

  rowsOf(kinds: string): number[] {
    return this.nodes.map(({ disk }) => [...kinds].flatMap((kind) => disk.rowsWritten(kind)).length)
  }

  async untilNoRows(kinds = 'oihl'): Promise<void> {
    const isEmpty = () => this.rowsOf(kinds).every((count) => count === 0)
    assert.ok(await this.time.runUntil(isEmpty, 60_000), `rows are left: ${this.rowsOf(kinds)}`)
  }
}

const rareHeartbeats = ['cluster.heartbeatMs=60000']

it('a drop hides all keys at once, resets the properties, and the rows go afterwards', async () => {
  const cluster = await TenantCluster.with(300)
  await cluster.settle(changeBucket(cluster.nodeAt(0), 'b', { ttlSeconds: 60 }))
  await cluster.settle(dropBucket(cluster.nodeAt(1), 'b'))
  for (const index of [0, 1, 2]) {
    assert.deepEqual(await cluster.valuesAt(index, 'k0', 1), [])
    assert.equal(cluster.nodeAt(index).cluster.propertiesOf('b').ttlSeconds, null)
  }
  await cluster.settle(cluster.nodeAt(2).data.put('b', 'k0', { ...text('new'), w: 'all' }))
  await cluster.time.advance(10_000)
  assert.deepEqual(cluster.rowsOf('o'), [1, 1, 1])
  assert.deepEqual(await cluster.valuesAt(0, 'k0'), ['new'])
})

it('a node that was down returns nothing of the bucket, and deletes its rows across a crash', async (t) => {
  const cluster = await TenantCluster.with(600)
  const [, , third = assert.fail()] = cluster.nodes
  third.crash()
  await cluster.time.advance(5000)
  await cluster.settle(dropBucket(cluster.nodeAt(0), 'b'))
  await cluster.time.advance(30_000)
  assert.deepEqual(cluster.rowsOf('o'), [0, 0, 600])
  void third.start()
  assert.ok(await cluster.time.runUntil(() => third.node?.lifecycle.servesData === true, 60_000))
  assert.deepEqual(await cluster.valuesAt(2, 'k0', 1), [])
  const { droppedRows } = cluster.nodeAt(2).repair
  t.mock.getter(droppedRows, 'isDue', () => droppedRows.deleted === 0)
  await cluster.time.advance(10_000)
  third.crash()
  assert.deepEqual(cluster.rowsOf('o'), [0, 0, 600 - droppedRows.deleted])
  assert.ok(droppedRows.deleted > 0 && droppedRows.deleted < 600)
  void third.start()
  await cluster.untilNoRows()
  assert.ok(await cluster.untilReady(60_000))
  for (const index of [0, 1, 2])
    assert.equal(cluster.nodeAt(index).replica.ingest.counters.resurrections, 0)
})

it('a dropped row whose index entry was lost goes as soon as the scrub has restored the entry', async () => {
  const cluster = await TenantCluster.with(3, ['repair.intervalMs=20000'])
  const [, , { disk } = assert.fail()] = cluster.nodes
  const [entry = assert.fail()] = disk.rowsOf('i')
  disk.corrupt(entry, 'forget')
  await cluster.settle(dropBucket(cluster.nodeAt(0), 'b'))
  assert.ok(await cluster.time.runUntil(() => disk.rowsOf('i').length === 0, 60_000))
  assert.equal(disk.rowsOf('o').length, 1)
  await cluster.untilNoRows()
})

it('the hints of a dropped bucket go while their target is still down', async () => {
  const cluster = await TenantCluster.with(0)
  cluster.nodes[2]?.crash()
  await cluster.time.advance(5000)
  await cluster.fill(20, 'quorum')
  await cluster.time.advance(5000)
  assert.equal(cluster.rowsOf('h')[0], 20)
  await cluster.settle(dropBucket(cluster.nodeAt(0), 'b'))
  await cluster.untilNoRows()
})

it('sessions ship no dropped rows, and prove replicas that have deleted different ones', async (t) => {
  const cluster = await TenantCluster.with(100, ['repair.intervalMs=2000', 'tombstones.graceMs=0'])
  t.mock.method(
    cluster.nodeAt(2).repair.droppedRows,
    'deleteSome',
    () => new Promise((done) => cluster.nodeAt(2).timers.set(() => done(null), 100))
  )
  await cluster.settle(dropBucket(cluster.nodeAt(0), 'b'))
  const { data } = cluster.nodeAt(0)
  for (let i = 0; i < 20; i++) await cluster.settle(data.delete('other', `k${i}`, { w: 'all' }))
  // Only a watermark that passes the deletes lets their tombstones go.
  const isCollected = () => cluster.rowsOf('o').join() === '0,0,100'
  assert.ok(await cluster.time.runUntil(isCollected, 60_000), String(cluster.rowsOf('o')))
  for (const index of [0, 1, 2]) {
    for (const { counters } of cluster.nodeAt(index).repair.service.totals.byPeer.values())
      assert.equal(counters.rowsSent + counters.rowsReceived, 0)
  }
})

it('a node that has not heard of a drop learns of it from a read, and from a write that fails', async () => {
  const cluster = await TenantCluster.with(1, rareHeartbeats)
  const drop = () => cluster.withoutThird((i) => learnDrop(cluster.nodeAt(i).cluster, 'b'))
  await drop()
  assert.deepEqual(await cluster.valuesAt(2, 'k0'), [])
  await drop()
  await cluster.withoutThird((i) => cluster.nodeAt(i).cluster.setBucket('b', { ttlSeconds: 60 }))
  await assert.rejects(cluster.settle(cluster.nodeAt(2).data.put('b', 'k0', text('lost'))), {
    code: 'bucket_dropped',
    details: {}
  })
  const { expiresAtMs } = await cluster.settle(cluster.nodeAt(2).data.put('b', 'k0', text('new')))
  assert.notEqual(expiresAtMs, 0, 'the write has the properties of the new generation')
  assert.deepEqual(await cluster.valuesAt(0, 'k0'), ['new'])
})

it('a node that has not heard that a bucket is consistent applies its request once, as a command', async () => {
  const cluster = await TenantCluster.with(0, rareHeartbeats)
  const { data } = cluster.nodeAt(2)
  for (const [bucket, write] of [
    ['x', () => data.put('x', 'k', { ...text('1'), conditions: { ifNoneMatch: '*' } })],
    ['z', () => data.increment('z', 'k', { by: 1n })]
  ] as const) {
    const change = { type: 'consistent' } as const
    await cluster.withoutThird((i) => cluster.nodeAt(i).cluster.setBucket(bucket, change))
    assert.ok((await cluster.settle(write())).revision)
    assert.equal((await cluster.settle(data.increment(bucket, 'k', { by: 1n }))).value, 2n)
  }
})

it('no fallback confirms a forwarded write of an earlier generation', async () => {
  const cluster = await TenantCluster.with(0, rareHeartbeats, 5)
  for (let i = 0; i < 16; i++) {
    // All nodes know the previous drop, and only two replicas hear of this one.
    for (const index of [0, 1, 2, 3, 4]) {
      const { cluster: state } = cluster.nodeAt(index)
      state.buckets.merge(cluster.nodeAt(0).cluster.buckets)
    }
    const { ring } = cluster.nodeAt(0).cluster
    const { ringPosition } = cluster.nodeAt(0).data.checkKey('b', `k${i}`)
    const [, ...informed] = ring.replicas(partitionOf(ringPosition, ring.partitions))
    const nodes = cluster.nodes.map((_, index) => cluster.nodeAt(index))
    for (const node of nodes) if (informed.includes(node.id)) learnDrop(node.cluster, 'b')
    const stale = nodes.filter(({ id }) => !informed.includes(id))[i % 3] ?? assert.fail()
    const put = () => cluster.settle(stale.data.put('b', `k${i}`, text('new')))
    await put().catch(({ code }) => (code === 'bucket_dropped' ? put() : assert.fail(code)))
    assert.deepEqual(await cluster.valuesAt(0, `k${i}`), ['new'])
    await cluster.time.advance(1000)
  }
})

it('a replica fetches a generation that it does not know before it stores a row of it', async () => {
  const cluster = await TenantCluster.with(0, rareHeartbeats)
  cluster.nodeAt(0).cluster.setBucket('b', { type: 'lww' })
  await cluster.fill(1)
  assert.equal(cluster.nodeAt(2).cluster.propertiesOf('b').type, 'lww')
})

it('a drop through a node that has missed the previous one drops the keys written since', async () => {
  const cluster = await TenantCluster.with(0, rareHeartbeats)
  await cluster.withoutThird((i) => learnDrop(cluster.nodeAt(i).cluster, 'b'))
  const dropped = await cluster.settle(dropBucket(cluster.nodeAt(2), 'b'))
  assert.equal(dropped.generation, 2)
})

it('a drop is not begun while a partition has a majority that would not hear of it', async () => {
  const cluster = await TenantCluster.with(1, [], 5)
  for (const node of cluster.nodes.slice(3)) node.crash()
  await cluster.time.advance(5000)
  const refusal = { code: 'quorum_unavailable', message: /no answer from n4, n5.*was not changed/ }
  await assert.rejects(cluster.settle(dropBucket(cluster.nodeAt(0), 'b')), refusal)
  assert.equal(cluster.nodeAt(0).cluster.buckets.size, 0)
  await cluster.settle(changeBucket(cluster.nodeAt(0), 'b', { ttlSeconds: 60 }))
})

it('a context from before a drop supersedes nothing, and its write is kept', async () => {
  const cluster = await TenantCluster.with(0, rareHeartbeats)
  const { data } = cluster.nodeAt(0)
  const { context } = await cluster.settle(data.put('b', 'k', text('old')))
  await cluster.settle(dropBucket(cluster.nodeAt(0), 'b'))
  assert.equal((await cluster.settle(data.get('b', 'k', { context }))).state, 'none')
  await cluster.settle(data.put('b', 'k', text('unseen')))
  await cluster.settle(data.delete('b', 'k', { context }))
  await cluster.settle(data.put('b', 'k', { ...text('late'), context }))
  assert.deepEqual(await cluster.valuesAt(1, 'k'), ['late', 'unseen'])
})

it('only a bucket without keys gets another type, and two nodes that give it at once agree', async () => {
  const cluster = await TenantCluster.with(1)
  const toLww = (index: number) => changeBucket(cluster.nodeAt(index), 'b', { type: 'lww' })
  await assert.rejects(cluster.settle(toLww(1)), { code: 'bucket_not_empty' })
  await cluster.settle(cluster.nodeAt(0).data.delete('b', 'k0', { w: 'all' }))
  const createAndWrite = async (index: number) => {
    await toLww(index)
    await cluster.nodeAt(index).data.put('b', `from ${index}`, text('new'))
  }
  await cluster.settle(Promise.all([0, 1, 2].map(createAndWrite)))
  await cluster.settle(toLww(0))
  for (const index of [0, 1, 2])
    assert.deepEqual(await cluster.valuesAt(0, `from ${index}`), ['new'])
})

it('concurrent changes of different properties all take effect', async () => {
  const cluster = await TenantCluster.with(0)
  const changes = [{ ttlSeconds: 60 }, { r: 1 }, { w: 'all' }] as const
  await cluster.settle(
    Promise.all(changes.map((one, i) => changeBucket(cluster.nodeAt(i), 'b', one)))
  )
  await cluster.time.advance(5000)
  const all = { type: 'siblings', ttlSeconds: 60, r: 1, w: 'all' }
  assert.deepEqual(cluster.nodeAt(0).cluster.propertiesOf('b'), all)
})

it('quarantined versions go with their bucket', async () => {
  const cluster = await TenantCluster.with(1)
  const node = cluster.nodeAt(0)
  const { siblings } = await cluster.settle(node.data.get('b', 'k0', {}))
  const dots = siblings.map(({ dot }) => dot)
  await cluster.settle(node.replica.ingest.quarantine(node.data.checkKey('b', 'k0'), dots))
  const [entry = assert.fail()] = await cluster.settle(node.quarantine.list(1))
  await cluster.settle(dropBucket(node, 'b'))
  await assert.rejects(cluster.settle(node.quarantine.restore(entry.id)), { code: 'not_found' })
  await cluster.untilNoRows('oq')
})
