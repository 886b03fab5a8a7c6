import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { DirectoryTarget } from '../../backup/target/directory-target.ts'
import { create, temporaryTarget } from '../backup/backed-up-cluster.ts'
import { OperatedCluster } from '../server/membership/operated-cluster.ts'

const leaves = 4

/** Starts a node that has all its keys in the same few leaves, and backs it up. */
async function backedUp(t: TestContext, rowsPerLeaf: number) {
  const cluster = await OperatedCluster.start({ initialMembers: 1, keys: 0, partitions: 8 })
  const { data, trees } = cluster.node('n1')
  const byLeaf: string[][] = Array.from({ length: leaves }, () => [])
  for (let i = 0; byLeaf.some(({ length }) => length < rowsPerLeaf); i++) {
    const { partition, leaf } = trees.leafOf(data.checkKey('b', `k${i}`))
    const keys = partition === 0 && leaf % 2 === 1 ? byLeaf[(leaf - 1) / 2] : undefined
    if (keys !== undefined && keys.length < rowsPerLeaf) keys.push(`k${i}`)
  }
  const put = (key: string) =>
    data.put('b', key, { value: Buffer.from(key), contentType: 'text/plain', meta: [] })
  await cluster.sim.settle(Promise.all(byLeaf.flat().map(put)))
  const target = temporaryTarget(t)
  await create(cluster, { target, verify: true })
  return { cluster, target, changeOneKey: () => cluster.sim.settle(put(byLeaf[0]?.[0] ?? '')) }
}

async function costsWith(t: TestContext, rowsPerLeaf: number) {
  const { cluster, target, changeOneKey } = await backedUp(t, rowsPerLeaf)
  const reads = t.mock.method(DirectoryTarget.prototype, 'read')
  const idle = await create(cluster, { target, verify: true })
  reads.mock.restore()
  const files = await Promise.all(reads.mock.calls.map(({ result }) => result))
  await changeOneKey()
  return {
    idleRows: idle.rowsSent,
    idleBytesRead: files.reduce((sum, file) => sum + (file?.length ?? 0), 0),
    rowsForOneChange: (await create(cluster, { target })).rowsSent
  }
}

test('a backup and its read-back cost the leaves that have changed', async (t) => {
  const [thin, full] = [await costsWith(t, 1), await costsWith(t, 20)]
  assert.deepEqual([thin.idleRows, full.idleRows], [0, 0])
  assert.ok(full.idleBytesRead <= 1.2 * thin.idleBytesRead, JSON.stringify({ thin, full }))
  // A leaf is copied whole. The guarantees grant that.
  assert.deepEqual([thin.rowsForOneChange, full.rowsForOneChange], [1, 20])
})
