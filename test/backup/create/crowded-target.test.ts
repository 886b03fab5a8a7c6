import assert from 'node:assert/strict'
import { test } from 'node:test'
import { checkRoom, packGrowth, packsFor } from '../../../backup/create/capacity.ts'
import { readCatalog } from '../../../backup/format/catalog.ts'
import { openArchive } from '../../../backup/open-archive.ts'
import { DirectoryTarget } from '../../../backup/target/directory-target.ts'
import { checkFileCount, type Folder } from '../../../backup/target/target.ts'
import { gibi } from '../../../core/limits.ts'
import { OperatedCluster } from '../../server/membership/operated-cluster.ts'
import { create, finish, temporaryTarget } from '../backed-up-cluster.ts'

const terabyte = 1e12
const memory = 4 * gibi

test('packs grow only as far as the memory of the node allows', () => {
  const largest = (memoryBytes: number) => packGrowth(1e6, memoryBytes)
  assert.deepEqual([gibi / 8, gibi / 2, gibi, 64 * gibi].map(largest), [1, 1, 2, 8])
  const empty = { name: 't', packs: 0, manifests: 0 }
  checkRoom(empty, packsFor(4 * terabyte, gibi / 2))
  assert.throws(() => checkRoom(empty, packsFor(8 * terabyte, gibi / 2)), /storage.memory/)
})

test('packs grow, so that 8 TB fit a manifest, and a backup that cannot fit is refused', () => {
  assert.deepEqual(
    [0, 5000, 1e6].map((packs) => packGrowth(packs, memory)),
    [1, 2, 8]
  )
  assert.ok(packsFor(8 * terabyte, memory) < 80_000)
  const empty = { name: 't', packs: 0, manifests: 0 }
  checkRoom(empty, packsFor(8 * terabyte, memory))
  assert.throws(() => checkRoom(empty, packsFor(50 * terabyte, memory)), /snapshots/)
  assert.throws(() => checkRoom({ ...empty, packs: 520_000 }, 7000), /--keep/)
  assert.throws(() => checkRoom({ ...empty, manifests: 50_000 }, 1), /--keep/)
})

test('a listing takes the files that an earlier release has written beyond the limits', () => {
  const target = new DirectoryTarget('/none')
  checkFileCount(target, 'packs', 2 ** 20)
  checkFileCount(target, 'manifests', 50_001)
})

test('a full target is refused before the copy, and a restore does not list its packs', async (t) => {
  const cluster = await OperatedCluster.start({ initialMembers: 1, keys: 3, partitions: 8 })
  const target = temporaryTarget(t)
  await create(cluster, { target })
  const crowd = new Map<string, number | null>()
  for (let i = 0; i < 2 ** 19; i++) crowd.set(String(i), null)
  const { list } = DirectoryTarget.prototype
  const listings = t.mock.method(
    DirectoryTarget.prototype,
    'list',
    async function (this: DirectoryTarget, folder: Folder) {
      return folder === 'packs' ? crowd : list.call(this, folder)
    }
  )
  assert.equal((await readCatalog(openArchive({ target }, t.signal))).backups.length, 1)
  assert.ok(listings.mock.calls.every((call) => call.arguments[0] !== 'packs'))
  const job = cluster.node('n1').backup.jobs.create({ target, full: true })
  const { reason, rowsSent } = await finish(cluster, job)
  assert.match(reason ?? '', /has no room for another backup.*--keep/)
  assert.equal(rowsSent, 0)
})
