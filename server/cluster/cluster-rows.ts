import { fromBinary, toBinary } from '@bufbuild/protobuf'
import { ClusterMetadataSchema } from '../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { metaRowKey } from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { SystemRowChange } from '../../storage/rows/system-rows.ts'
import { type ClusterMetadata, emptyMetadata } from './cluster-metadata.ts'
import { decodeMetadata, encodeMetadata } from './metadata-codec.ts'

/** The row of the metadata. Its name is part of the disk format. */
export const metadataKey = metaRowKey('cluster-document')
/** A second copy of the ids: after a rollback, release 0.1 rewrites the metadata without them. */
const idsRow = 'cluster-ids'

/** Resolves once the metadata is durable. */
export function writeCluster(store: Store, metadata: ClusterMetadata): Promise<void> {
  const changes = [metadataRow(metadataKey, metadata)]
  if (metadata.sealed && metadata.ids.length > 0) {
    changes.push({
      type: 'put',
      key: metaRowKey(idsRow),
      content: Buffer.from(metadata.ids.join())
    })
  }
  return store.changeSystemRows(changes)
}

export function metadataRow(key: Buffer, metadata: ClusterMetadata): SystemRowChange {
  return { type: 'put', key, content: toBinary(ClusterMetadataSchema, encodeMetadata(metadata)) }
}

export function readMetadataRow(store: Store, key: Buffer): ClusterMetadata | null {
  const content = store.readSystemRow(key)
  return content === null ? null : decodeMetadata(fromBinary(ClusterMetadataSchema, content))
}

export function readCluster(store: Store): ClusterMetadata {
  const metadata = readMetadataRow(store, metadataKey) ?? emptyMetadata
  const lostIds = metadata.sealed && metadata.ids.length === 0 ? store.readMeta(idsRow) : null
  return { ...metadata, ids: lostIds?.toString().split(',') ?? metadata.ids }
}
