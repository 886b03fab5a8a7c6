import assert from 'node:assert/strict'
import { before, describe, it } from 'node:test'
import { mebi } from '../../../../core/limits.ts'
import { sumOf } from '../../../../core/lists.ts'
import { SentKeys } from '../../../../server/watch/sent-keys.ts'
import { lookUpCandidates } from '../../../../storage/merkle/leaf-listing.ts'
import { keysWithPrefix } from '../../../../storage/rows/key-index.ts'
import { SimCluster } from '../../../simulator/world/sim-cluster.ts'

const names = Array.from({ length: 80 }, (_, i) => `k${i}`)
const siblings = Array.from({ length: 64 }, (_, i) => ({
  value: Buffer.alloc(4000, i),
  contentType: 'text/plain',
  meta: [['note', 'x'.repeat(2000)] as const]
}))

/** Returns the bytes that the views keep in memory. */
const keptBy = (views: readonly Uint8Array[]) =>
  sumOf([...new Set(views.map(({ buffer }) => buffer))], ({ byteLength }) => byteLength)

describe('keys with 64 siblings of 6 KB', () => {
  const settings = ['repair.enabled=false', 'repair.scrubPeriodMs=0', 'replication.n=1']
  const cluster = new SimCluster({ seed: 1, nodes: 1, partitions: 8, settings })
  let rowsRead = 0
  const page = (withDetails: boolean) => {
    const { requests, data } = cluster.nodeAt(0)
    const range = keysWithPrefix(data.checkBucket('b'))
    const terms = { r: 'one', sloppy: false, timeoutMs: 60_000, withDead: false } as const
    return cluster.settle(requests.listings.page({ ...terms, range, limit: 1000, withDetails }))
  }

  before(async () => {
    const { disk } = cluster.nodes[0] ?? assert.fail()
    const open = disk.open.bind(disk)
    disk.open = async (timers) => {
      const database = await open(timers)
      const getMany: typeof database.getMany = (keys) => {
        rowsRead += keys.length
        return database.getMany(keys)
      }
      return { ...database, getMany }
    }
    assert.ok(await cluster.start())
    for (const name of names)
      await cluster.settle(
        cluster.nodeAt(0).data.set('b', name, { siblings, ifPresent: 'replace' })
      )
  })

  it('are not kept in memory by a page', async () => {
    const { entries } = await page(false)
    assert.equal(entries.length, names.length)
    assert.ok(keptBy(entries.flatMap(({ digest }) => digest?.objectHash ?? [])) < mebi)
  })

  it('are loaded a few at a time for their details', async () => {
    rowsRead = 0
    const { entries } = await page(true)
    assert.ok(entries.length > 0 && rowsRead <= 5 * entries.length, `${rowsRead} rows were read`)
  })

  it('are neither loaded together nor kept in memory by a comparison', async (t) => {
    const { store, trees, data } = cluster.nodeAt(0)
    const keys = names.map((name) => data.checkKey('b', name))
    const leaves = keys.map((key) => ({ ...trees.leafOf(key), candidates: [key] }))
    // The store learns the size of its rows by reading one.
    await cluster.settle(data.get('b', 'k0', {}))
    const loads = t.mock.method(store, 'withManyRows')
    const listings = await cluster.settle(lookUpCandidates(store, trees, leaves))
    const rows = listings.flatMap(({ entries }) => entries)
    assert.equal(rows.length, names.length)
    assert.ok(loads.mock.calls.every(({ arguments: [some] }) => some.length <= 32))
    const hashes = rows.flatMap((row) => [row.objectHash, row.versions[0].contentHash])
    assert.ok(keptBy(hashes) < mebi)
  })

  it('count by their siblings in the memory of a watch', async () => {
    const { data } = cluster.nodeAt(0)
    const sent = new SentKeys('siblings')
    for (const name of ['k0', 'k1'])
      sent.note(
        name,
        await cluster.settle(data.getStable(data.checkKey('b', name), {})),
        new Map(),
        0
      )
    sent.trim(100, new Set())
    assert.deepEqual([sent.etagOf('k0'), typeof sent.etagOf('k1')], [undefined, 'string'])
  })
})
