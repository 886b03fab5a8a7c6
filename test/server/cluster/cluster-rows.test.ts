import assert from 'node:assert/strict'
import { test } from 'node:test'
import { toBinary } from '@bufbuild/protobuf'
import { ClusterMetadataSchema } from '../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import type { BucketRecord } from '../../../server/cluster/buckets/bucket-record.ts'
import { BucketTable } from '../../../server/cluster/buckets/bucket-table.ts'
import { type ClusterMetadata, emptyMetadata } from '../../../server/cluster/cluster-metadata.ts'
import { readCluster, writeCluster } from '../../../server/cluster/cluster-rows.ts'
import { encodeMetadata } from '../../../server/cluster/metadata-codec.ts'
import { bucketRowKey } from '../../../storage/rows/keys.ts'
import { memberOf } from '../../ring/arbitraries.ts'
import { memoryDatabase, type OpenedStore, openStore } from '../../storage/open-store.ts'

const record = (version: number): BucketRecord => ({ version, writer: 'n1', properties: null })
const bucketsOf = (count: number, version = 1) =>
  BucketTable.of(Array.from({ length: count }, (_, i) => [`bucket/${i}`, record(version)]))
const metadata: ClusterMetadata = {
  ...emptyMetadata,
  members: new Map([['n1', memberOf('n1')]]),
  buckets: bucketsOf(1000),
  sealed: true
}
const everything = { metadata, buckets: metadata.buckets.changesSince(BucketTable.empty) }

async function settled<T>({ settle }: OpenedStore, work: Promise<T>): Promise<T> {
  await settle()
  return work
}

test('metadata is read back as written, and a bucket change writes one row', async () => {
  const opened = await openStore(await memoryDatabase())
  const { store, told } = opened
  assert.deepEqual(await readCluster(store), emptyMetadata)
  await settled(opened, writeCluster(store, everything))
  assert.deepEqual(await readCluster(store), metadata)
  told.batches.length = 0
  const buckets = metadata.buckets.merge(BucketTable.of([['bucket/7', record(2)]]))
  const change = { metadata: null, buckets: buckets.changesSince(metadata.buckets) }
  await settled(opened, writeCluster(store, change))
  assert.deepEqual(
    told.batches.map(({ operations }) => operations),
    [1]
  )
  assert.ok((told.batches[0]?.bytes ?? 0) < 100)
  assert.deepEqual(await readCluster(store), { ...metadata, buckets })
  const gone = { metadata: null, buckets: BucketTable.empty.changesSince(buckets) }
  await settled(opened, writeCluster(store, gone))
  assert.equal((await readCluster(store)).buckets.size, 0)
})

test('buckets that release 0.1 kept in the metadata row get rows of their own', async () => {
  const opened = await openStore(await memoryDatabase())
  const { store } = opened
  const whole = toBinary(ClusterMetadataSchema, encodeMetadata(metadata))
  await settled(opened, store.writeMeta('cluster-document', whole))
  const reading = readCluster(store)
  while (store.readSystemRow(bucketRowKey('bucket/999')) === null) await opened.settle()
  await opened.settle()
  assert.deepEqual(await reading, metadata)
  assert.ok((store.readMeta('cluster-document')?.length ?? 0) < 100)
  assert.deepEqual(await readCluster(store), metadata)
})

test('a damaged row costs its own bucket and no other', async () => {
  const database = await memoryDatabase()
  const opened = await openStore(database)
  await settled(opened, writeCluster(opened.store, everything))
  const key = bucketRowKey('bucket/7')
  await database.batch([{ type: 'put', key, value: Buffer.from('rotten') }], { sync: true })
  const { store, told } = await openStore(database)
  const { buckets } = await readCluster(store)
  const lost = [...metadata.buckets].filter(([name]) => buckets.get(name) === undefined)
  assert.deepEqual(lost, [['bucket/7', record(1)]])
  assert.deepEqual(told.systemRowDamage, [key])
})

test('the cluster ids survive a rollback to release 0.1, which rewrites the metadata without them', async () => {
  const opened = await openStore(await memoryDatabase())
  const { store } = opened
  const ids = ['1'.repeat(32), '2'.repeat(32)]
  const old = { ...metadata, buckets: BucketTable.empty }
  await settled(opened, writeCluster(store, { metadata: { ...old, ids }, buckets: new Map() }))
  const row = toBinary(ClusterMetadataSchema, encodeMetadata(old))
  await settled(opened, store.writeMeta('cluster-document', row))
  assert.deepEqual((await readCluster(store)).ids, ids)
})
