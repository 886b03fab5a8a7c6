import assert from 'node:assert/strict'
import { test } from 'node:test'
import { noBytes } from '../../core/bytes.ts'
import type { Outcome } from '../../server/peers/requests.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import { SimCluster } from '../simulator/world/sim-cluster.ts'

test('the hinted keys of long names come in parts that fit a message', async (t) => {
  const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8 })
  assert.equal(await cluster.start(), true)
  const keys = Array.from({ length: 256 }, (_, i) =>
    keyOf(Buffer.from('b'), Buffer.alloc(16_000, i))
  )
  t.mock.method(cluster.nodeAt(1).handoff.store, 'scanKeys', async () => ({ keys, next: null }))
  const request = { kind: 'listHints', partition: 0, target: 'n3', from: noBytes } as const
  const listed = await cluster.settle(
    new Promise<Outcome>((done) =>
      cluster.nodeAt(0).peers.request('n2', 'bulk', request, 10_000, done)
    )
  )
  assert.ok(listed.kind === 'hintsListed' && listed.keys.length > 0)
  assert.equal(keys[listed.keys.length]?.row.equals(listed.next), true)
})
