import assert from 'node:assert/strict'
import { test } from 'node:test'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { DiskImage } from '../../simulator/world/sim-disk.ts'
import { OperatedCluster } from '../membership/operated-cluster.ts'

const ids = ['n1', 'n2', 'n3', 'n4']
const buckets = ['siblings', 'lww', 'consistent'] as const
const payload = { value: Buffer.from('v'), contentType: 'text/plain', meta: [] }

/** Each step creates a key, and each odd step deletes the key of the step before. The steps take turns among the nodes. */
class Writer {
  readonly bucket: string
  /** The number of steps that have been acknowledged. */
  steps = 0

  constructor(bucket: string) {
    this.bucket = bucket
  }

  async run(cluster: OperatedCluster, count: number): Promise<void> {
    for (const end = this.steps + count; this.steps < end; this.steps++) {
      const { data } = cluster.node(ids[this.steps % ids.length] ?? '')
      await data.put(this.bucket, `k${this.steps}`, payload)
      if (this.steps % 2 === 1) await data.delete(this.bucket, `k${this.steps - 1}`, {})
    }
  }

  /** Returns whether each key that the writer has created exists. */
  read(cluster: OperatedCluster, id: string): Promise<boolean[]> {
    const exists = async (_: unknown, step: number) =>
      (await cluster.node(id).data.get(this.bucket, `k${step}`, {})).state === 'found'
    return cluster.sim.settle(Promise.all(Array.from({ length: this.steps }, exists)))
  }
}

/** Captures one disk after the other while writes are in flight. Repair runs between two captures. */
async function takeSnapshots(cluster: OperatedCluster, writers: readonly Writer[]) {
  const images = new Map<string, DiskImage>()
  for (const id of ids) {
    const goal = (writers[0]?.steps ?? 0) + 4
    const writing = Promise.all(writers.map((writer) => writer.run(cluster, 8)))
    await cluster.until('the writers are halfway', () => writers.some(({ steps }) => steps >= goal))
    images.set(id, cluster.host(id).disk.copy())
    await cluster.sim.settle(writing)
    await cluster.sim.time.advance(3000)
  }
  return images
}

// The steps are those of docs/how-to/recover.md#restore-from-snapshots.
test('a cluster is restored from snapshots that were taken at different moments under writes', async () => {
  const settings = ['tombstones.graceMs=86400000', 'repair.intervalMs=2000']
  const cluster = await OperatedCluster.start({
    initialMembers: 4,
    keys: 0,
    partitions: 8,
    settings
  })
  const { sim } = cluster
  for (const type of buckets) await sim.settle(changeBucket(cluster.node('n1'), type, { type }))
  const writers = buckets.map((bucket) => new Writer(bucket))
  const write = () => sim.settle(Promise.all(writers.map((writer) => writer.run(cluster, 8))))
  await write()
  const images = await takeSnapshots(cluster, writers)
  await write()
  const lost = await sim.settle(cluster.node('n1').data.put('consistent', 'token', payload))

  for (const id of ids) cluster.host(id).crash()
  // A directory whose folder `lock` was deleted counts as a copy, as a replaced disk does here.
  for (const [id, image] of images) cluster.host(id).replaceDisk(image)
  await cluster.startNodes(...ids)
  await sim.time.advance(20_000)

  for (const writer of writers) {
    const found = await writer.read(cluster, 'n1')
    const before = Array.from({ length: 8 }, (_, step) => step % 2 === 1)
    assert.deepEqual(found.slice(0, 8), before, 'the writes before the first snapshot are kept')
    assert.ok(!found.slice(-8).includes(true), 'the writes after the last snapshot are gone')
    for (const id of ids.slice(1)) assert.deepEqual(await writer.read(cluster, id), found)
  }
  const rows = new Map<number, Set<string>>()
  for (const { id, trees, cluster: metadata } of cluster.running) {
    for (let partition = 0; partition < trees.partitions; partition++) {
      if (!metadata.ring.holds(partition, id)) continue
      const sums = trees.of(partition).leaves.toBytes().toString('hex')
      rows.set(partition, (rows.get(partition) ?? new Set<string>()).add(sums))
    }
  }
  assert.ok(
    rows.values().every(({ size }) => size === 1),
    'the replicas agree'
  )
  const next = await sim.settle(cluster.node('n1').data.put('consistent', 'token', payload))
  assert.ok((next.revision ?? 0n) > (lost.revision ?? 0n), 'the revision grows')
  await write()
  for (const writer of writers) assert.equal((await writer.read(cluster, 'n2')).at(-1), true)
})
