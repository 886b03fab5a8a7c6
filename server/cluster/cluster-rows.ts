import { fromBinary, toBinary } from '@bufbuild/protobuf'
import { BucketSchema, ClusterMetadataSchema } from '../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { bucketRowKey, bucketsRange, metaRowKey } from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { SystemRowChange } from '../../storage/rows/system-rows.ts'
import type { BucketRecord } from './buckets/bucket-record.ts'
import { BucketTable } from './buckets/bucket-table.ts'
import { type ClusterMetadata, emptyMetadata } from './cluster-metadata.ts'
import { decodeBuckets, decodeMetadata, encodeBucket, encodeMetadata } from './metadata-codec.ts'

/** The row of the metadata without the buckets, which have one row each. Its name is part of the disk format. */
export const metadataKey = metaRowKey('cluster-document')
/** A second copy of the ids: after a rollback, release 0.1 rewrites the metadata without them. */
const idsRow = 'cluster-ids'
const rowsPerSlice = 256

export interface ClusterChange {
  /** Null if only buckets have changed. */
  readonly metadata: ClusterMetadata | null
  /** The changed buckets, with null for deleted records. */
  readonly buckets: ReadonlyMap<string, BucketRecord | null>
}

/** Writes a change in one batch. Resolves once it is durable. */
export function writeCluster(store: Store, { metadata, buckets }: ClusterChange): Promise<void> {
  const changes = [...buckets].map(([name, record]): SystemRowChange => {
    const key = bucketRowKey(name)
    if (record === null) return { type: 'del', key }
    return { type: 'put', key, content: toBinary(BucketSchema, encodeBucket([name, record])) }
  })
  if (metadata !== null) changes.push(metadataRow(metadataKey, metadata))
  if (metadata?.sealed && metadata.ids.length > 0) {
    changes.push({
      type: 'put',
      key: metaRowKey(idsRow),
      content: Buffer.from(metadata.ids.join())
    })
  }
  return store.changeSystemRows(changes)
}

export function metadataRow(key: Buffer, metadata: ClusterMetadata): SystemRowChange {
  const rest = encodeMetadata({ ...metadata, buckets: BucketTable.empty })
  return { type: 'put', key, content: toBinary(ClusterMetadataSchema, rest) }
}

export function readMetadataRow(store: Store, key: Buffer): ClusterMetadata | null {
  const content = store.readSystemRow(key)
  return content === null ? null : decodeMetadata(fromBinary(ClusterMetadataSchema, content))
}

/** Loads the metadata. Moves buckets that release 0.1 kept in the metadata row to their own rows. */
export async function readCluster(store: Store): Promise<ClusterMetadata> {
  const metadata = readMetadataRow(store, metadataKey) ?? emptyMetadata
  const inRows = await readBuckets(store)
  const buckets = inRows.merge(metadata.buckets)
  const lostIds = metadata.sealed && metadata.ids.length === 0 ? store.readMeta(idsRow) : null
  const whole = { ...metadata, buckets, ids: lostIds?.toString().split(',') ?? metadata.ids }
  if (metadata.buckets.size > 0) {
    await writeCluster(store, { metadata: whole, buckets: buckets.changesSince(inRows) })
  }
  return whole
}

/** Skips damaged rows; gossip fetches those buckets again. */
async function readBuckets(store: Store): Promise<BucketTable> {
  let buckets = BucketTable.empty
  for (let from: Buffer | null = bucketsRange.from; from !== null; ) {
    const { rows, next } = await store.scanReadableSystemRows(
      { ...bucketsRange, from },
      rowsPerSlice
    )
    const found = rows.flatMap(({ content }) =>
      content === null ? [] : [fromBinary(BucketSchema, content)]
    )
    buckets = buckets.merge(decodeBuckets(found))
    from = next
  }
  return buckets
}
