import { fromBinary, toBinary } from '@bufbuild/protobuf'
import { BucketSchema, ClusterDocumentSchema } from '../../proto/gen/anneal/peer/v1/peer_pb.ts'
import type { BucketRecord } from '../../ring/bucket-record.ts'
import { BucketTable } from '../../ring/bucket-table.ts'
import { type ClusterDocument, emptyDocument } from '../../ring/cluster-metadata.ts'
import { bucketRowKey, bucketsRange, metaRowKey } from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { AsideChange } from '../../storage/rows/system-rows.ts'
import {
  decodeBuckets,
  decodeDocument,
  encodeBucket,
  encodeDocument
} from '../peers/wire/metadata-codec.ts'

/** Holds everything but the buckets. */
export const documentKey = metaRowKey('cluster-document')
const rowsPerSlice = 256

/** What has changed of a cluster document. */
export interface ClusterChange {
  /** The new document where anything but its buckets has changed, else null. */
  readonly document: ClusterDocument | null
  /** The buckets that have changed, with null for those that have no record any more. */
  readonly buckets: ReadonlyMap<string, BucketRecord | null>
}

/** Writes a change in one batch: a row for each bucket, and one for all the rest. Resolves once it is durable. */
export function writeCluster(store: Store, { document, buckets }: ClusterChange): Promise<void> {
  const changes = [...buckets].map(([name, record]): AsideChange => {
    const key = bucketRowKey(name)
    if (record === null) return { type: 'del', key }
    return { type: 'put', key, content: toBinary(BucketSchema, encodeBucket([name, record])) }
  })
  if (document !== null) changes.push(documentRow(documentKey, document))
  return store.changeAside(changes)
}

/** Writes a document down without its buckets. */
export function documentRow(key: Buffer, document: ClusterDocument): AsideChange {
  const rest = encodeDocument({ ...document, buckets: BucketTable.empty })
  return { type: 'put', key, content: toBinary(ClusterDocumentSchema, rest) }
}

export function readDocumentRow(store: Store, key: Buffer): ClusterDocument | null {
  const content = store.aside(key)
  return content === null ? null : decodeDocument(fromBinary(ClusterDocumentSchema, content))
}

/**
 * The document that the changes written so far add up to. Release 0.1 kept the buckets in the row of the document: they
 * get rows of their own first.
 */
export async function readCluster(store: Store): Promise<ClusterDocument> {
  const document = readDocumentRow(store, documentKey) ?? emptyDocument
  const inRows = await readBuckets(store)
  const buckets = inRows.merge(document.buckets)
  const whole = { ...document, buckets }
  if (document.buckets.size > 0) {
    await writeCluster(store, { document: whole, buckets: buckets.changesSince(inRows) })
  }
  return whole
}

/** Damaged rows are left out: their buckets are fetched from the other nodes again. */
async function readBuckets(store: Store): Promise<BucketTable> {
  let buckets = BucketTable.empty
  for (let from: Buffer | null = bucketsRange.from; from !== null; ) {
    const { rows, next } = await store.walkReadableAside({ ...bucketsRange, from }, rowsPerSlice)
    const found = rows.flatMap(({ content }) =>
      content === null ? [] : [fromBinary(BucketSchema, content)]
    )
    buckets = buckets.merge(decodeBuckets(found))
    from = next
  }
  return buckets
}
