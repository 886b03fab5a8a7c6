import {
  type AnnealClient,
  AnnealClientError,
  type BatchResult,
  type ListOptions,
  type ListResult
} from '../../client/index.ts'
import { repeatUntil, retryForMs } from '../../client/retry.ts'

/** A successful read may find one value, siblings, or no value. */
const readStatuses = [200, 300, 404]

/**
 * Repeats a call that is safe to repeat, while it fails with a transient error. The retries have no limit while the
 * node is overloaded or the token is over its rate, because the node is alive. Other errors end the retries after `patienceMs`.
 */
export function withRetries<T>(
  call: () => Promise<T>,
  patienceMs = retryForMs,
  onRetry?: (error: Error) => void
): Promise<T> {
  let deadlineMs = performance.now() + patienceMs
  const mayRepeat = (error: AnnealClientError) => {
    if (!error.isTransient) return false
    if (error.code === 'overloaded' || error.code === 'rate_limited')
      deadlineMs = performance.now() + patienceMs
    else if (performance.now() >= deadlineMs) return false
    onRetry?.(error)
    return true
  }
  return repeatUntil(Infinity, mayRepeat, call)
}

/** Makes the first call of a command. It fails at once, as after a mistyped address, unless the node asks it to wait. */
export function firstCall<T>(call: () => Promise<T>): Promise<T> {
  return withRetries(call, 0)
}

/** Converts the failure of one operation of a batch. */
export function batchErrorOf(result: BatchResult, client: AnnealClient): AnnealClientError {
  return AnnealClientError.fromResult(client.nodes[0] ?? '', result)
}

/**
 * Sends a batch that is safe to repeat, and repeats it while any of its operations fails with a transient error. An operation has
 * failed unless its status is one of `successStatuses`.
 */
export function batchWithRetries(
  client: AnnealClient,
  successStatuses: readonly number[],
  ...batch: Parameters<AnnealClient['batch']>
): Promise<readonly BatchResult[]> {
  return withRetries(async () => {
    const results = await client.batch(...batch)
    const failed = results.find(({ status }) => !successStatuses.includes(status))
    if (failed !== undefined) throw batchErrorOf(failed, client)
    return results
  })
}

/** Reads keys with `batchWithRetries`. */
export function getWithRetries(
  client: AnnealClient,
  bucket: string,
  keys: readonly string[]
): Promise<readonly BatchResult[]> {
  return batchWithRetries(
    client,
    readStatuses,
    keys.map((key) => ({ op: 'get', bucket, key }))
  )
}

/** Yields the keys of a bucket, a page at a time. Errors: `cursor_expired` if the bucket is dropped meanwhile. */
export async function* pagesOfKeys(
  client: Pick<AnnealClient, 'list'>,
  bucket: string,
  options: ListOptions
): AsyncGenerator<ListResult> {
  let page = await firstCall(() => client.list(bucket, options))
  for (;;) {
    yield page
    const { cursor } = page
    if (cursor === null) return
    page = await withRetries(() => client.list(bucket, { ...options, cursor }))
  }
}

/** A page without a majority may lack keys. This lister accepts one only if its range names `available`, and not for a default. */
export function wholePages(client: Pick<AnnealClient, 'list'>): Pick<AnnealClient, 'list'> {
  return {
    async list(bucket, range) {
      const page = await client.list(bucket, range)
      const isWhole = !page.minority || range?.r === 'available'
      return isWhole ? page : client.list(bucket, { ...range, r: 'quorum' })
    }
  }
}
