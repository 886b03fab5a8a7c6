/** Deletes the keys with a prefix, in a loop over listings and batches. */
import { AnnealClientError } from './client-error.ts'
import { callOptions, readQuorumOf } from './data-calls.ts'
import { checkArgument, checkOptions, kinds } from './requests.ts'
import { markOf } from './results.ts'
import { retry } from './retry.ts'
import type {
  BatchOperation,
  BatchOptions,
  BatchResult,
  KeyDetails,
  ListOptions,
  ListResult,
  Marked
} from './types.ts'

/** The keys that a delete by prefix has listed. */
export interface DeletedKeys extends Marked {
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
  const { onProgress, w, ...given } = options
  let isMinority = false
  const onMinority = () => {
    isMinority = true
    options.onMinority?.()
  }
  const reading = { ...given, r: readQuorumOf(options), onMinority }
  let total: DeletedKeys = { deleted: 0, spared: 0 }
  let hasBegun = false
  try {
    for (let cursor: string | undefined; ;) {
      const range = { ...reading, prefix, limit: keysPerPage }
      const page = await readPage(client, bucket, { ...range, cursor, details: true })
      const operations = (page.details ?? []).map((listed) => deleteOf(bucket, listed))
      if (operations.length > 0) {
        hasBegun = true
        for (let at = 0; at < operations.length; at += keysPerBatch)
          await runAll(client, operations.slice(at, at + keysPerBatch), { ...reading, w })
        const spared = await countLeft(client, bucket, page.keys, { ...range, cursor })
        const deleted = page.keys.length - spared
        total = { deleted: total.deleted + deleted, spared: total.spared + spared }
        onProgress?.(total)
      }
      if (page.cursor === null) return { ...total, ...markOf(isMinority) }
      cursor = page.cursor
    }
  } catch (error) {
    if (error instanceof AnnealClientError) error.mayBeApplied ||= hasBegun
    throw error
  }
}

/**
 * Reads a page. If a default of `available` has given it the mark, it may lack keys, so it is read again with a majority. That second
 * read is not retried: the node has just said that it has none.
 */
async function readPage(client: Calls, bucket: string, options: ListOptions): Promise<ListResult> {
  if (options.r === 'available') return retry(() => client.list(bucket, options))
  const unmarked = { ...options, onMinority: undefined }
  const page = await retry(() => client.list(bucket, unmarked))
  return page.minority ? client.list(bucket, { ...unmarked, r: 'quorum' }) : page
}

/**
 * Counts the keys of a page that still have a value. The results of the deletes cannot tell: a sibling survives a delete,
 * and a repeat may fail because of its first attempt. The listing starts again at the page's cursor, because a key that is not
 * UTF-8 cannot be a bound in a URL.
 */
async function countLeft(
  client: Calls,
  bucket: string,
  keys: readonly string[],
  options: ListOptions
): Promise<number> {
  const last = byteStringOf(keys.at(-1))
  const listed = new Set(keys)
  let left = 0
  for (let { cursor } = options; ;) {
    const page = await readPage(client, bucket, { ...options, cursor })
    left += page.keys.filter((key) => listed.has(key)).length
    if (page.cursor === null || byteStringOf(page.keys.at(-1)) >= last) return left
    cursor = page.cursor
  }
}

/** Returns one character for each byte of a key, so that keys compare as in a listing. A lone surrogate stands for its low byte. */
function byteStringOf(key = ''): string {
  const bytesIn = (character: string) =>
    character.isWellFormed()
      ? new TextEncoder().encode(character)
      : [character.charCodeAt(0) & 0xff]
  return Array.from(key, (character) => String.fromCharCode(...bytesIn(character))).join('')
}

/** Returns a delete that removes only the listed version, however late or often it arrives. */
function deleteOf(bucket: string, { key, context, etag, revision }: KeyDetails): BatchOperation {
  const seen = revision === undefined ? { context, onlySeen: true } : { ifMatch: etag }
  return { op: 'delete', bucket, key, ...seen }
}

/** Sends a batch, and repeats those of its operations that fail with a transient error. */
async function runAll(
  client: Calls,
  all: readonly BatchOperation[],
  options: BatchOptions
): Promise<void> {
  let open = all
  let isMinority = false
  await retry(async () => {
    const results = await client.batch(open, options)
    isMinority ||= results.some(({ minority }) => minority)
    const failed = results.map((result) => (finalStatuses.includes(result.status) ? null : result))
    open = open.filter((_, i) => failed[i] !== null)
    const failure = failed.find((result) => result !== null)
    if (failure) throw AnnealClientError.fromResult(client.nodes[0] ?? '', failure)
  })
  if (isMinority && options.r !== 'available' && options.w !== 'available')
    throw AnnealClientError.noMajority(
      client.nodes[0] ?? '',
      'some deletes have reached no majority of their replicas, so other nodes may still show those keys: call again when the replicas are reachable'
    )
}
