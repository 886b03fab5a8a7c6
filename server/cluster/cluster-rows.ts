import { tableRowKey } from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import type { SystemRowChange } from '../../storage/rows/system-rows.ts'
import { type ClusterMetadata, emptyMetadata, metadataKind } from './cluster-metadata.ts'
import { metadataId } from './table/gossiped-table.ts'

/** The row of the metadata in the gossiped table. */
export const metadataKey = tableRowKey(metadataId)

export function metadataRow(key: Buffer, metadata: ClusterMetadata): SystemRowChange {
  return { type: 'put', key, content: metadataKind.encode(metadata) }
}

export function readMetadataRow(store: Store, key: Buffer): ClusterMetadata | null {
  const content = store.readSystemRow(key)
  return content === null ? null : metadataKind.decode(content, '')
}

export function readCluster(store: Store): ClusterMetadata {
  return readMetadataRow(store, metadataKey) ?? emptyMetadata
}
