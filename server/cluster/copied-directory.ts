import type { Log } from '../../core/ports.ts'
import { copiedClusterIds } from '../../ring/cluster-identity.ts'
import type { ClusterMetadata } from '../../ring/cluster-metadata.ts'
import { metaRowKey } from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import { documentKey, documentRow, readDocumentRow } from './cluster-rows.ts'

/** Where a data directory lies now, and what the operator says of it. */
export interface DataPlace {
  readonly nodeId: string
  /** Tells this directory from a copy of it, wherever its disk is mounted; empty where it cannot be told. */
  readonly mark: string
  /** What the other nodes are told to connect to. */
  readonly peerAddress: string
  readonly movedFrom: string | null
  readonly copiedFrom: string | null
}

const markRow = 'directory-mark'
const originalKey = metaRowKey('cluster-document-of-original')

/**
 * Answers the cluster document that the node is to go by. A directory that is neither where it was nor reached as it was is a copy.
 * It must not speak for the original, which may only be restarting: the other nodes would take the copy for the node that
 * moved, and refuse the original when it comes back. So it gets a cluster id of its own, the same as all copies of that cluster.
 */
export async function recognizeCopy(
  store: Store,
  metadata: ClusterMetadata,
  place: DataPlace,
  log: Log
): Promise<ClusterMetadata> {
  const { nodeId, mark, peerAddress, movedFrom, copiedFrom } = place
  const knownMark = store.readMeta(markRow)?.toString()
  const addressIn = ({ members }: ClusterMetadata) => members.get(nodeId)?.peer
  const before = addressIn(metadata)
  const original = readDocumentRow(store, originalKey)
  if (original !== null && movedFrom !== null && addressIn(original) === movedFrom) {
    await write(store, mark, original, null)
    return { ...original, buckets: metadata.buckets }
  }
  const hasMoved = before !== undefined && before !== peerAddress && before !== movedFrom
  const isOtherDirectory = knownMark !== undefined && mark !== '' && knownMark !== mark
  const isCopy = hasMoved && (isOtherDirectory || before === copiedFrom)
  if (!isCopy || metadata.ids.length === 0) {
    if (knownMark !== mark) await store.writeMeta(markRow, Buffer.from(mark))
    return metadata
  }
  const copy = { ...metadata, sealed: true, ids: copiedClusterIds(metadata.ids) }
  await write(store, mark, copy, metadata)
  log.warn(
    { original: before, cluster: copy.ids[0] },
    `the data directory is a copy of that of node ${nodeId} at ${before}: this node is in a cluster of its own, which the original cluster refuses. If the node was moved here, make sure that the original does not start again, and start this one with node.movedFrom=${before}`
  )
  return copy
}

/** In one batch: a copy that was recognized in part would be taken for a copy of itself. */
function write(
  store: Store,
  mark: string,
  metadata: ClusterMetadata,
  original: ClusterMetadata | null
): Promise<void> {
  return store.changeSystemRows([
    { type: 'put', key: metaRowKey(markRow), content: Buffer.from(mark) },
    documentRow(documentKey, metadata),
    original === null ? { type: 'del', key: originalKey } : documentRow(originalKey, original)
  ])
}
