import type { KeyDetails } from '../../../client/types.ts'
import { nodeClient } from '../api/call-node.ts'

const keysPerPage = 100

export interface KeySelection {
  readonly bucket: string
  readonly prefix: string
}

/** The keys of a bucket from `start` on and before `next`, in the order of their bytes. */
export interface ShownKeyPage {
  readonly start: string
  readonly keys: readonly KeyDetails[]
  /** The start of the next page, or null on the last page. */
  readonly next: string | null
  /** Whether a part of the page was listed without a majority of its replicas. */
  readonly isMinority: boolean
}

export async function fetchKeyPage(
  { bucket, prefix }: KeySelection,
  start: string,
  signal: AbortSignal
): Promise<ShownKeyPage> {
  const client = nodeClient()
  const keys: KeyDetails[] = []
  let isMinority = false
  let cursor: string | undefined
  // The client's iterators hide the pages, and with them the mark of an empty one.
  do {
    const limit = keysPerPage + 1 - keys.length
    const options = { prefix, start: start || undefined, limit, cursor, details: true, signal }
    const page = await client.list(bucket, options)
    keys.push(...(page.details ?? []))
    isMinority ||= page.minority === true
    cursor = page.cursor ?? undefined
  } while (cursor !== undefined && keys.length <= keysPerPage)
  const next = keys[keysPerPage]?.key ?? null
  return { start, keys: keys.slice(0, keysPerPage), next, isMinority }
}

/** Returns the start of the page that ends before `end`. The start of the first page is empty. */
export async function fetchPreviousStart(
  { bucket, prefix }: KeySelection,
  end: string,
  signal: AbortSignal
): Promise<string> {
  const keys: string[] = []
  const range = { prefix, end, reverse: true, limit: keysPerPage + 1, signal }
  for await (const key of nodeClient().keys(bucket, range)) keys.push(key)
  return keys.length > keysPerPage ? (keys[keysPerPage - 1] ?? '') : ''
}
