import assert from 'node:assert/strict'
import { test } from 'node:test'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import { keysWithPrefix } from '../../../storage/rows/key-index.ts'
import { contentOf, create, temporaryTarget } from '../../backup/backed-up-cluster.ts'
import { OperatedCluster } from '../membership/operated-cluster.ts'

const put = (text: string) => ({ write: { value: Buffer.from(text), contentType: 'text/plain' } })

/** Has an atomic write acknowledged whose coordinator then releases no key. It changes `a`, deletes `b` and creates `c`. */
async function afterUnreleasedWrite(): Promise<OperatedCluster> {
  const cluster = await OperatedCluster.start({ initialMembers: 3, keys: 0, partitions: 8 })
  const { sim } = cluster
  const node = cluster.node('n1')
  await sim.settle(changeBucket(node, 'c', { type: 'consistent' }))
  const write = (parts: object) =>
    sim.settle(node.atomic.write('c', new Map(Object.entries(parts)), {}))
  await write({ a: put('old'), b: put('old') })
  await sim.time.advance(500)
  node.atomic.resolver.finish = async () => {}
  await write({ a: put('new'), b: { write: null }, c: put('new') })
  await sim.time.advance(100)
  return cluster
}

test('a listing has an acknowledged atomic write whose keys are still locked', async () => {
  const cluster = await afterUnreleasedWrite()
  const { requests, cluster: metadata } = cluster.node('n2')
  const range = keysWithPrefix(metadata.storedBucketOf('c'))
  const options = { r: 'quorum', sloppy: false, timeoutMs: 3000, withDead: false } as const
  const page = await cluster.sim.settle(requests.listings.page({ ...options, range, limit: 10 }))
  assert.deepEqual(
    page.entries.map(({ key }) => String(key)),
    ['a', 'c']
  )
})

test('so has a backup', async (t) => {
  const cluster = await afterUnreleasedWrite()
  const target = temporaryTarget(t)
  await create(cluster, { target }, 'n2')
  const content = Object.fromEntries(await contentOf(target))
  assert.deepEqual(content, { a: ['new'], b: [], c: ['new'] })
})
