import assert from 'node:assert/strict'
import { test } from 'node:test'
import { emptyMetadata } from '../../../server/cluster/cluster-metadata.ts'
import { readCluster, writeCluster } from '../../../server/cluster/cluster-rows.ts'
import { clusterId, layoutOf, memberOf } from '../../ring/arbitraries.ts'
import { memoryDatabase, openStore } from '../../storage/open-store.ts'

test('metadata is read back as written', async () => {
  const metadata = {
    ...emptyMetadata,
    members: new Map([['n1', memberOf('n1')]]),
    id: clusterId,
    layouts: [layoutOf(0, ['n1'])]
  }
  const { store, settle } = await openStore(await memoryDatabase())
  assert.deepEqual(readCluster(store), emptyMetadata)
  await Promise.all([writeCluster(store, metadata), settle()])
  assert.deepEqual(readCluster(store), metadata)
})
