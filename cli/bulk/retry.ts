import { setTimeout as sleep } from 'node:timers/promises'
import {
  type AnnealClient,
  AnnealClientError,
  type BatchResult,
  type ListOptions
} from '../../client/index.ts'

/** How long a call is retried. This is long enough for a failover or the restart of a node. */
const retryForMs = 30_000
const firstPauseMs = 200
const longestPauseMs = 2000

/** Repeats a call that is safe to repeat, while it fails with a transient error. */
export async function withRetries<T>(call: () => Promise<T>): Promise<T> {
  const deadlineMs = performance.now() + retryForMs
  for (let pauseMs = firstPauseMs; ; pauseMs = Math.min(2 * pauseMs, longestPauseMs)) {
    try {
      return await call()
    } catch (thrown) {
      const isTransient = thrown instanceof AnnealClientError && thrown.isTransient
      if (!isTransient || performance.now() > deadlineMs) throw thrown
    }
    await sleep(pauseMs)
  }
}

/** Converts the failure of one operation of a batch. */
export function errorOf(result: BatchResult, client: AnnealClient): AnnealClientError {
  return AnnealClientError.fromAnswer(client.nodes[0] ?? '', result.status, JSON.stringify(result))
}

/** Yields the keys of a bucket, a page at a time. Only the first page fails at once, as after a mistyped address. */
export async function* pagesOfKeys(
  client: AnnealClient,
  bucket: string,
  options: ListOptions
): AsyncGenerator<readonly string[]> {
  let page = await client.list(bucket, options)
  for (;;) {
    yield page.keys
    const { cursor } = page
    if (cursor === null) return
    page = await withRetries(() => client.list(bucket, { ...options, cursor }))
  }
}
