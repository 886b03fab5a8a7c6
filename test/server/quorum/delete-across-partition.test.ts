import assert from 'node:assert/strict'
import { test } from 'node:test'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import { parseOperations } from '../../../storage/documents/patch.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

/** Cuts one replica and the two other nodes off, puts a key there, deletes it at the other two replicas, and heals the network. */
async function putThenDelete(type: 'siblings' | 'crdt' | 'consistent', sloppy?: false) {
  const cluster = new SimCluster({ seed: 1, nodes: 5, partitions: 8 })
  assert.equal(await cluster.start(), true)
  const nodes = cluster.nodes.map((_, i) => cluster.nodeAt(i))
  const first = cluster.nodeAt(0)
  await cluster.settle(changeBucket(first, 'b', { type }))
  const { ring } = first.cluster
  const replicas = ring.replicas(first.trees.leafOf(first.data.checkKey('b', 'k')).partition)
  const [writer, deleter, other] = nodes.filter(({ id }) => replicas.includes(id))
  assert.ok(writer && deleter && other)
  const pass = (ms: number) => cluster.time.runUntil(() => false, ms)
  for (const { id } of nodes.filter((node) => node !== deleter && node !== other))
    for (const far of [deleter, other]) cluster.network.cut(id, far.id)
  await pass(20_000)

  const options = sloppy === undefined ? {} : { sloppy }
  const value = { value: Buffer.from('v'), contentType: 'text/plain', meta: [] }
  const operations = parseOperations([{ op: 'set', path: '/field', value: 1 }])
  const put =
    type === 'crdt'
      ? writer.data.patch('b', 'k', { operations, ...options })
      : writer.data.put('b', 'k', { ...value, ...options })
  const isAcknowledged = await cluster.settle(
    put.then(
      () => true,
      () => false
    )
  )
  await cluster.settle(deleter.data.delete('b', 'k', options))
  cluster.network.healAll()
  await pass(30_000)
  const { state } = await cluster.settle(deleter.data.get('b', 'k', {}))
  return { isAcknowledged, isFound: state === 'found' }
}

test('a put that fallbacks took outlives a later delete on the other side of a partition', async () => {
  for (const type of ['siblings', 'crdt'] as const)
    assert.deepEqual(await putThenDelete(type), { isAcknowledged: true, isFound: true }, type)
})

test('with sloppy=false, or in a consistent bucket, that put is refused and no value appears', async () => {
  const refused = { isAcknowledged: false, isFound: false }
  assert.deepEqual(await putThenDelete('siblings', false), refused)
  assert.deepEqual(await putThenDelete('crdt', false), refused)
  assert.deepEqual(await putThenDelete('consistent'), refused)
})
