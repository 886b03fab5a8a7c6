import assert from 'node:assert/strict'
import { test } from 'node:test'
import { placeIn } from '../../../../storage/values/record.ts'
import { SimCluster } from '../../../simulator/world/sim-cluster.ts'

const settings = ['repair.enabled=false', 'repair.scrubPeriodMs=0']
const putOf = (letter: string) =>
  ({ contentType: 'text/plain', meta: [], w: 'all', value: Buffer.alloc(8000, letter) }) as const

/** Starts a cluster in which b/k has the large siblings A and B, and the first node's A is damaged. Returns the context of B. */
async function withDamagedSibling() {
  const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8, settings })
  assert.ok(await cluster.start())
  await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', putOf('A')))
  const { context } = await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', putOf('B')))
  const node = cluster.nodes[0] ?? assert.fail()
  await cluster.settle(node.stop())
  const { disk } = node
  const rows = disk.rowsOf('v').map((id) => [Buffer.from(id, 'latin1'), disk.peek(id)] as const)
  const isA = ([key, row]) => disk.files.resolve(key, row, 'durable')?.includes('AAAAAAAA')
  const { file, offset, length } = placeIn(...(rows.find(isA) ?? assert.fail())) ?? assert.fail()
  disk.files.flip(file, offset + length - 1)
  void node.start()
  assert.ok(await cluster.untilReady(60_000))
  const letters = async () => {
    const { siblings } = await cluster.settle(cluster.nodeAt(1).data.get('b', 'k', { r: 2 }))
    return siblings.map(({ value }) => String(value).at(4000)).sort()
  }
  return { cluster, data: cluster.nodeAt(0).data, context, letters }
}

test('a put supersedes the intact sibling of a damaged one', async () => {
  const { cluster, data, context, letters } = await withDamagedSibling()
  await cluster.settle(data.put('b', 'k', { ...putOf('C'), context }))
  assert.deepEqual(await letters(), ['A', 'C'])
})

test('a delete supersedes the intact sibling of a damaged one', async () => {
  const { cluster, data, context, letters } = await withDamagedSibling()
  await cluster.settle(data.delete('b', 'k', { context, w: 'all' }))
  assert.deepEqual(await letters(), ['A'])
})
