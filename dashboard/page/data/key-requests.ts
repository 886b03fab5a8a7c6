/**
 * The requests for one key. Every write carries the causal context or the revision of what was read,
 * so it never replaces a value that the user has not seen, except for a put in an `lww` bucket.
 */

import { AnnealClientError } from '../../../client/client-error.ts'
import { editOf } from '../../../client/edit.ts'
import type { KeyStatus } from '../../../client/gen/admin-types.ts'
import { segment } from '../../../client/requests.ts'
import type {
  BatchOperation,
  BatchResult,
  BucketProperties,
  PutOptions,
  Sibling
} from '../../../client/types.ts'
import { callNode, nodeClient } from '../api/call-node.ts'
import { nodeUrl } from '../api/session.ts'

export interface KeyAddress {
  readonly bucket: string
  readonly key: string
}

export interface Acknowledgement {
  /** Whether the node has answered without a majority of the replicas, as the quorum `available` allows. */
  readonly isMinority: boolean
}

/** The result of a read. */
export interface KeyContent extends Acknowledgement {
  /** The siblings, the latest first. Empty if the key has no value. */
  readonly values: readonly Sibling[]
  readonly context: string
  /** The ETag that stands for all values; null if there is none. */
  readonly etag: string | null
  readonly isConsistent: boolean
  /** By `performance.now`. */
  readonly readAtMs: number
}

export interface NewValue {
  readonly body: Uint8Array | string
  /** Without one, the key keeps its own. */
  readonly contentType: string | undefined
  /** The type that the bucket had when the user began. After a drop, a write would create a bucket of the default type. */
  readonly bucketType: BucketProperties['type']
  /** The value whose expiry and metadata apply if the key has none any more. */
  readonly basedOn: Sibling | null
}

export async function requestKeyRepair({ bucket, key }: KeyAddress): Promise<KeyStatus> {
  return callNode('POST', `/admin/keys/${segment('bucket', bucket)}/${segment('key', key)}/repair`)
}

export async function fetchKeyContent({ bucket, key }: KeyAddress): Promise<KeyContent> {
  const result = await runInBatch({ op: 'get', bucket, key })
  const values = result.siblings ?? (hasValue(result) ? [result] : [])
  return {
    values: values.toSorted((a, b) => b.lastModified.localeCompare(a.lastModified)),
    context: result.context ?? '',
    etag: values.length === 0 ? null : (result.etag ?? null),
    // In a consistent bucket, a value has a revision, and an error says that nothing was applied.
    isConsistent: (result.revision ?? result['applied']) !== undefined,
    isMinority: result['minority'] === true,
    readAtMs: performance.now()
  }
}

/** The key keeps the expiry and the metadata that it has when the write arrives. */
export async function replaceSeenValues(
  { bucket, key }: KeyAddress,
  seen: KeyContent,
  { body, contentType, bucketType, basedOn }: NewValue
): Promise<Acknowledgement> {
  // In `lww`, the write replaces a newer value too, whose content type must stay.
  const { values } = bucketType === 'lww' ? await fetchKeyContent({ bucket, key }) : seen
  const [current] = values
  const condition = current ? { ifMatch: current.etag } : { ifNoneMatch: '*' }
  return put({ bucket, key }, body, {
    ...editOf(current || !basedOn ? values : [basedOn], { contentType }, {}),
    keepTtl: current !== undefined,
    keepMeta: current !== undefined,
    bucketType,
    ...(seen.isConsistent ? condition : { context: seen.context || null })
  })
}

/** Replaces the siblings that were seen by one of them, with its own expiry and metadata. */
export async function keepSibling(
  { bucket, key }: KeyAddress,
  { context }: KeyContent,
  kept: Sibling
): Promise<Acknowledgement> {
  return put({ bucket, key }, kept.value, {
    ...editOf([kept], {}, {}),
    sibling: kept.etag,
    bucketType: 'siblings',
    context
  })
}

export async function deleteSeenValues(
  { bucket, key }: KeyAddress,
  seen: KeyContent
): Promise<Acknowledgement> {
  const condition = seen.isConsistent ? { ifMatch: seen.values[0]?.etag } : { onlySeen: true }
  const result = await runInBatch({
    op: 'delete',
    bucket,
    key,
    context: seen.context,
    ...condition
  })
  return { isMinority: result['minority'] === true }
}

async function put(
  { bucket, key }: KeyAddress,
  body: NewValue['body'],
  options: PutOptions
): Promise<Acknowledgement> {
  const { minority = false } = await nodeClient().put(bucket, key, body, options)
  return { isMinority: minority }
}

/** A batch can address every key, also one that a URL cannot. An absent key and a failed condition are no errors. */
async function runInBatch(operation: BatchOperation): Promise<BatchResult> {
  const [result] = await nodeClient().batch([operation])
  if (result === undefined) throw new Error('The node has returned no result.')
  if (result.status >= 400 && ![404, 412].includes(result.status))
    throw AnnealClientError.fromResult(nodeUrl.href, result)
  return result
}

function hasValue(result: BatchResult): result is BatchResult & Sibling {
  return result.value !== undefined
}
