/** Deletes the keys with a prefix, in a loop over listings and batches. */
import { AnnealClientError } from './client-error.ts'
import { callOptions } from './data-calls.ts'
import { checkArgument, checkOptions, kinds } from './requests.ts'
import { retry } from './retry.ts'
import type {
  BatchOperation,
  BatchOptions,
  BatchResult,
  KeyDetails,
  ListOptions,
  ListResult
} from './types.ts'

/** The keys that a delete by prefix has listed. */
export interface DeletedKeys {
  readonly deleted: number
  /** The keys that still have a value, because they were written after they were listed. */
  readonly spared: number
}

export interface DeletePrefixOptions extends BatchOptions {
  /** Is called after each page, with the totals so far. */
  readonly onProgress?: ((progress: DeletedKeys) => void) | undefined
}

/** The part of `DataClient` that the loop calls. */
interface Calls {
  readonly nodes: readonly string[]
  list(bucket: string, options: ListOptions): Promise<ListResult>
  batch(
    operations: readonly BatchOperation[],
    options: BatchOptions
  ): Promise<readonly BatchResult[]>
}

const keysPerPage = 1000
/** A batch with the longest keys and contexts stays below the 1 MiB that every node accepts. */
const keysPerBatch = 100
/** The delete has happened, or the key has changed since it was listed. */
const finalStatuses = [204, 412]

export async function deletePrefix(
  client: Calls,
  bucket: string,
  prefix: string,
  options: DeletePrefixOptions
): Promise<DeletedKeys> {
  checkArgument('the prefix', prefix, kinds.text)
  if (prefix === '')
    throw AnnealClientError.misused(
      'the prefix is empty: name one, or drop the bucket, which deletes all its keys'
    )
  checkOptions(options, ...callOptions, 'r', 'w', 'onProgress')
  const { onProgress, w, ...reading } = options
  let total: DeletedKeys = { deleted: 0, spared: 0 }
  for (let cursor: string | undefined; ; ) {
    const range = { ...reading, prefix, cursor, limit: keysPerPage }
    const page = await retry(() => client.list(bucket, { ...range, details: true }))
    const operations = (page.details ?? []).map((listed) => deleteOf(bucket, listed))
    for (let at = 0; at < operations.length; at += keysPerBatch)
      await runAll(client, operations.slice(at, at + keysPerBatch), { ...reading, w })
    if (operations.length > 0) {
      // The results cannot tell what is left: a sibling survives a delete, and a repeat may fail because of its first attempt.
      const left = new Set((await retry(() => client.list(bucket, range))).keys)
      const spared = page.keys.filter((key) => left.has(key)).length
      total = { deleted: total.deleted + page.keys.length - spared, spared: total.spared + spared }
      onProgress?.(total)
    }
    if (page.cursor === null) return total
    cursor = page.cursor
  }
}

/** Returns a delete that removes only the listed version, however late or often it arrives. */
function deleteOf(bucket: string, { key, context, etag, revision }: KeyDetails): BatchOperation {
  const seen = revision === undefined ? { context, onlySeen: true } : { ifMatch: etag }
  return { op: 'delete', bucket, key, ...seen }
}

/** Sends a batch, and repeats those of its operations that fail with a transient error. */
function runAll(
  client: Calls,
  all: readonly BatchOperation[],
  options: BatchOptions
): Promise<void> {
  let open = all
  return retry(async () => {
    const results = await client.batch(open, options)
    const failed = results.map((result) => (finalStatuses.includes(result.status) ? null : result))
    open = open.filter((_, i) => failed[i] !== null)
    const failure = failed.find((result) => result !== null)
    if (failure) throw AnnealClientError.fromResult(client.nodes[0] ?? '', failure)
  })
}
