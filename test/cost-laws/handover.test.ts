import assert from 'node:assert/strict'
import { test } from 'node:test'
import { consecutive } from '../../core/lists.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { noRepair, ScriptedCluster } from '../server/membership/scripted-cluster.ts'

/** Returns the keys of one leaf in each partition, `rowsInLeaf` in each. */
function keysInLeaves(cluster: ScriptedCluster, rowsInLeaf: number): string[][] {
  const { trees } = cluster.node('n1')
  const leaves = Array.from(consecutive(0, trees.partitions), (): string[] => [])
  for (let i = 0; leaves.some(({ length }) => length < rowsInLeaf); i++) {
    const { partition, leaf } = trees.leafOf(keyOf(Buffer.from('b'), Buffer.from(`${i}`)))
    if (leaf === 500) leaves[partition]?.push(`${i}`)
  }
  return leaves.map((keys) => keys.slice(0, rowsInLeaf))
}

/** Overwrites the keys, so that the new versions supersede the old ones. */
async function write(cluster: ScriptedCluster, keys: readonly string[]): Promise<void> {
  const { data } = cluster.node('n2')
  const overwrite = async (key: string) => {
    const { context } = await data.get('b', key, { r: 'quorum', sloppy: false })
    const value = Buffer.from(key)
    const request = { value, contentType: 'text/plain', meta: [], sloppy: false }
    await data.put('b', key, context === null ? request : { ...request, context })
  }
  await cluster.sim.settle(Promise.all(keys.map(overwrite)))
  await cluster.sim.time.advance(100)
}

const interruptions = {
  async 'was down during the change'(cluster: ScriptedCluster) {
    await cluster.kill('n1')
    await cluster.change('n2', { leave: ['n1'], join: ['n4'] })
    await cluster.untilPhase('handover')
  },
  async 'restarts halfway through its deletions'(cluster: ScriptedCluster) {
    const half = cluster.rowsOn('n1') / 2
    await cluster.change('n2', { leave: ['n1'], join: ['n4'] })
    await cluster.until('n1 has deleted half of its rows', () => cluster.rowsOn('n1') <= half)
    await cluster.kill('n1')
  }
}

/** Lets n1 miss one write in each leaf, and counts the rows that its handover then sends. */
async function rowsSent(
  interrupt: (cluster: ScriptedCluster) => Promise<void>,
  rowsInLeaf: number
): Promise<number> {
  const cluster = await ScriptedCluster.open(3, 1, noRepair)
  const leaves = keysInLeaves(cluster, rowsInLeaf)
  await write(cluster, leaves.flat())
  await interrupt(cluster)
  await write(
    cluster,
    leaves.flatMap((keys) => keys.slice(0, 1))
  )
  await cluster.restart('n1')
  const { repair, handoff } = cluster.node('n1')
  await cluster.until('n1 has handed over', () => repair.handover.isFinished)
  assert.ok(repair.handover.rowsDeleted >= rowsInLeaf, 'n1 had rows left')
  for (const id of ['n2', 'n3', 'n4']) assert.equal(cluster.rowsOn(id), leaves.flat().length)
  return handoff.store.counters.stored
}

for (const [name, interrupt] of Object.entries(interruptions)) {
  test(`a node that ${name} sends no row that the replicas have, on thin and on full leaves`, async () => {
    assert.deepEqual([await rowsSent(interrupt, 1), await rowsSent(interrupt, 12)], [0, 0])
  })
}
