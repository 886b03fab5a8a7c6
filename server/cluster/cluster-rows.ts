import { fromBinary, toBinary } from '@bufbuild/protobuf'
import { ClusterMetadataSchema } from '../../proto/gen/anneal/peer/v1/peer_pb.ts'
import { metaRowKey } from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { SystemRowChange } from '../../storage/rows/system-rows.ts'
import { type ClusterMetadata, emptyMetadata } from './cluster-metadata.ts'
import { decodeMetadata, encodeMetadata } from './metadata-codec.ts'

/** The row of the metadata. Its name is part of the disk format. */
export const metadataKey = metaRowKey('cluster-document')

/** Resolves once the metadata is durable. */
export function writeCluster(store: Store, metadata: ClusterMetadata): Promise<void> {
  return store.changeSystemRows([metadataRow(metadataKey, metadata)])
}

export function metadataRow(key: Buffer, metadata: ClusterMetadata): SystemRowChange {
  return { type: 'put', key, content: toBinary(ClusterMetadataSchema, encodeMetadata(metadata)) }
}

export function readMetadataRow(store: Store, key: Buffer): ClusterMetadata | null {
  const content = store.readSystemRow(key)
  return content === null ? null : decodeMetadata(fromBinary(ClusterMetadataSchema, content))
}

export function readCluster(store: Store): ClusterMetadata {
  return readMetadataRow(store, metadataKey) ?? emptyMetadata
}
