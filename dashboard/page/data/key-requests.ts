/**
 * The requests for one key. Every write carries the causal context or the revision of what was read,
 * so it never replaces a value that the user has not seen.
 */

import type { BucketPageJson, InspectionJson, StoredValueJson } from '../../api-types.ts'
import { callNode, encodePathSegment, sendToNode } from '../api/call-node.ts'

export interface KeyAddress {
  readonly bucket: string
  readonly key: string
}

/** The result of a read. */
export interface KeyContent {
  /** The siblings, the latest first. Empty if the key has no value. */
  readonly values: readonly StoredValueJson[]
  readonly context: string
  readonly isConsistent: boolean
}

export interface NewValue {
  readonly body: BodyInit
  readonly contentType: string
  /** The value whose metadata and expiry are kept. */
  readonly basedOn: StoredValueJson | null
}

/** Null if the node did not tell the type. */
export type KnownBucketType = BucketPageJson['buckets'][number]['type'] | null

interface OperationResult extends StoredValueJson {
  status: number
  detail: string
  context?: string
  applied?: false
  siblings?: StoredValueJson[]
}

export function fetchBucketType(bucket: string): Promise<KnownBucketType> {
  return callNode<{ type: KnownBucketType }>('GET', `/buckets/${encodePathSegment(bucket)}`).then(
    ({ type }) => type,
    () => null
  )
}

export async function fetchInspection(name: KeyAddress): Promise<InspectionJson> {
  return callNode('GET', `/admin/keys/${pathOf(name)}`)
}

export async function requestKeyRepair(name: KeyAddress): Promise<InspectionJson> {
  return callNode('POST', `/admin/keys/${pathOf(name)}/repair`)
}

export async function fetchKeyContent({ bucket, key }: KeyAddress): Promise<KeyContent> {
  const result = await runInBatch({ op: 'get', bucket, key })
  const values = result.status === 404 ? [] : (result.siblings ?? [result])
  return {
    values: values.toSorted((a, b) => b.lastModified.localeCompare(a.lastModified)),
    context: result.context ?? '',
    // In a consistent bucket, a value has a revision, and an error says that nothing was applied.
    isConsistent: (result.revision ?? result.applied) !== undefined
  }
}

export async function replaceSeenValues(
  name: KeyAddress,
  seen: KeyContent,
  value: NewValue
): Promise<void> {
  const { body, contentType, basedOn } = value
  const headers: Record<string, string> = { 'content-type': contentType }
  for (const [field, text] of Object.entries(basedOn?.meta ?? {})) {
    // A browser sends each character of a header as one byte.
    headers[`x-meta-${field}`] = String.fromCharCode(...new TextEncoder().encode(text))
  }
  if (seen.context !== '') headers['causal-context'] = seen.context
  if (seen.isConsistent) {
    const [current] = seen.values
    if (current) headers['if-match'] = current.etag
    else headers['if-none-match'] = '*'
  }
  const query = basedOn === null ? '' : `?ttl=${remainingTtl(basedOn)}`
  await sendToNode(`/kv/${pathOf(name)}${query}`, { method: 'PUT', headers, body })
}

export async function deleteSeenValues(
  { bucket, key }: KeyAddress,
  seen: KeyContent
): Promise<void> {
  const ifMatch = seen.isConsistent ? seen.values[0]?.etag : undefined
  await runInBatch({ op: 'delete', bucket, key, context: seen.context, ifMatch })
}

/** Returns the seconds until a value expires, or 0 if it never does. */
function remainingTtl({ expires }: StoredValueJson): number {
  return expires ? Math.max(1, Math.ceil((Date.parse(expires) - Date.now()) / 1000)) : 0
}

/** A batch can address every key, also one that a URL cannot. An absent key and a failed condition are no errors. */
async function runInBatch(operation: object): Promise<OperationResult> {
  const { results } = await callNode<{ results: [OperationResult] }>('POST', '/kv/batch', {
    ops: [operation]
  })
  const [result] = results
  if (result.status >= 400 && ![404, 412].includes(result.status)) throw new Error(result.detail)
  return result
}

function pathOf({ bucket, key }: KeyAddress): string {
  return `${encodePathSegment(bucket)}/${encodePathSegment(key)}`
}
