/** Updates a key by reading, merging and writing, with retries. docs/internals/requests.md#repeats-by-a-client explains the rules. */

import { AnnealClientError, hasCode } from './client-error.ts'
import { readQuorumOf } from './data-calls.ts'
import type { DataClient } from './data-client.ts'
import { type EditOptions, editOf } from './edit.ts'
import { checkOptions } from './requests.ts'
import { markOf } from './results.ts'
import { keptLosing, outageMsMax } from './retry.ts'
import { sleep } from './sleep.ts'
import type { GetResult, PutOptions, ReadOptions, Sibling, WriteResult } from './types.ts'
import { bytesOf } from './values.ts'

/** The function of an update returns this to delete the key. */
export const deleteKey: unique symbol = Symbol('deleteKey')
/** The function of an update returns this to write nothing. */
export const unchanged: unique symbol = Symbol('unchanged')
/** The results of an update's function that store no value. */
export type NoValue = typeof deleteKey | typeof unchanged

/** A value alone, or with the content type and metadata to store it with. */
export type Merged =
  | Uint8Array
  | string
  | ({ readonly value: Uint8Array | string } & Pick<PutOptions, 'contentType' | 'meta'>)

/**
 * Computes the new value of a key from its values: none, one, or several after concurrent writes. It may be called
 * again, but only if its earlier result was certainly not stored. If it throws, nothing is written.
 */
export type Merge<Result = Merged> = (values: readonly Sibling[]) => Result | Promise<Result>

/** The options of `update`. `context` applies to its read. Without `ttlSeconds`, `contentType` or `meta`, the key keeps what it has. */
export interface UpdateOptions
  extends ReadOptions,
    Omit<PutOptions, 'ifMatch' | 'ifNoneMatch' | 'keepTtl' | 'keepMeta' | 'sibling'> {
  /** The time to live if the key has no value, and `ttlSeconds` is not given. Default: the bucket's `ttl`. */
  readonly ttlSecondsIfNew?: number | undefined
  /** No further attempt starts after this time. Default: two minutes. Other errors than lost races end the update after ten seconds. */
  readonly retryForMs?: number | undefined
}

export interface UpdateResult extends WriteResult {
  readonly kind: 'value'
  /** The value that was written. Concurrent writes may have added siblings. */
  readonly value: Uint8Array
}

const firstPauseMs = 50
const longestPauseMs = 1000

/**
 * Runs one update, and retries only while nothing can have been stored. After an unknown outcome, a second write could
 * bring back a value that another client has since replaced, and a second merge would count twice.
 */
export async function runUpdate(
  keys: DataClient,
  bucket: string,
  key: string,
  merge: Merge<Merged | NoValue>,
  options: UpdateOptions,
  deadlineMs: number
): Promise<UpdateResult | null> {
  const {
    r,
    context,
    retryForMs: _,
    w,
    bucketType,
    contentType,
    meta,
    ttlSeconds,
    ttlSecondsIfNew,
    ...shared
  } = options
  let failures = 0
  let outageEndsMs = Infinity
  /** Pauses and returns the next step, or rethrows an error that ends the update. */
  const pauseAfter = async (thrown: unknown): Promise<'read' | 'repeat'> => {
    if (!(thrown instanceof AnnealClientError) || thrown.mayBeApplied) throw thrown
    const hasLost = ['precondition_failed', 'conflict'].includes(thrown.code)
    const needsRead = hasLost || ['too_many_siblings', 'stale'].includes(thrown.code)
    if (!(needsRead || thrown.isTransient)) throw thrown
    const nowMs = performance.now()
    outageEndsMs = needsRead ? Infinity : Math.min(outageEndsMs, nowMs + outageMsMax)
    if (nowMs >= Math.min(deadlineMs, outageEndsMs))
      throw hasLost ? keptLosing(thrown, key) : thrown
    const pauseMsMax = Math.min(longestPauseMs, firstPauseMs * 2 ** failures++)
    // An abort ends the wait early, and the next call reports it.
    await sleep(Math.random() * pauseMsMax, options.signal)
    return needsRead ? 'read' : 'repeat'
  }
  const send = async (write: () => Promise<WriteResult>): Promise<WriteResult | 'read'> => {
    const written = await write().catch(pauseAfter)
    return written === 'repeat' ? send(write) : written
  }
  for (;;) {
    const read = await keys
      .get(bucket, key, { ...shared, r: readQuorumOf(options), context })
      .catch(pauseAfter)
    if (read === 'read' || read === 'repeat') continue
    const values = valuesOf(read)
    const merged = await merge(values)
    if (merged === unchanged || (merged === deleteKey && values.length === 0)) return null
    if (merged === deleteKey) {
      const remove = () =>
        keys.delete(bucket, key, { ...shared, r, w, bucketType, ...basisOf(read) })
      if ((await send(remove)) === 'read') continue
      return null
    }
    const { value, ...named } = contentOf(merged, { contentType, meta, ttlSeconds })
    const edit = editOf(values, named, { ttlSeconds: ttlSecondsIfNew })
    const write = { ...shared, r, w, bucketType, ...edit, ...basisOf(read) }
    const written = await send(() => putUnlessLossy(keys, bucket, key, value, write))
    if (written !== 'read') return { ...written, ...markOf(read.minority), kind: 'value', value }
  }
}

/** Puts a value that is based on a read, unless the bucket would let it replace a later write. Errors: also `wrong_type`. */
export async function putUnlessLossy(
  keys: DataClient,
  bucket: string,
  key: string,
  value: Uint8Array,
  write: PutOptions
): Promise<WriteResult> {
  const refusal = (type: unknown) =>
    AnnealClientError.wrongType(
      `bucket ${JSON.stringify(bucket)} has the type ${type}, where this write could undo a change that its read has not seen, so nothing was written: use a consistent bucket, a patch in a crdt bucket, or a plain put of the whole value`
    )
  if (write.bucketType === 'lww') throw refusal(write.bucketType)
  if (write.bucketType !== undefined || write.context === undefined)
    return keys.put(bucket, key, value, write)
  return keys.put(bucket, key, value, { ...write, bucketType: 'siblings' }).catch((thrown) => {
    const type = hasCode(thrown, 'wrong_type') && thrown.problem['bucketType']
    throw type ? refusal(type) : thrown
  })
}

/** Ties a write to its read: by a condition in a consistent bucket, and by the context in any other. */
function basisOf(read: GetResult): PutOptions {
  if (read.kind === 'siblings' || read.revision === undefined) return { context: read.context }
  return read.kind === 'value' ? { ifMatch: read.etag } : { ifNoneMatch: '*' }
}

/** Returns the values of a read: none, one, or its siblings. */
export function valuesOf(read: GetResult): readonly Sibling[] {
  if (read.kind === 'missing') return []
  return read.kind === 'siblings' ? read.siblings : [read]
}

/** Returns the bytes of a merge's result, and what it or the options name. */
function contentOf(
  merged: Merged,
  options: EditOptions
): EditOptions & { readonly value: Uint8Array } {
  const isBare = typeof merged !== 'object' || merged === null || merged instanceof Uint8Array
  if (isBare) return { ...options, value: bytesOf(merged) }
  const { contentType = options.contentType, meta = options.meta } = merged
  const value = bytesOf(merged.value)
  // A merge may also return one of the siblings that it was given.
  if (!('etag' in merged)) checkOptions(merged, 'value', 'contentType', 'meta')
  return { ...options, contentType, meta, value }
}
