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
}

export async function fetchKeyPage(
  { bucket, prefix }: KeySelection,
  start: string,
  signal: AbortSignal
): Promise<ShownKeyPage> {
  const keys: KeyDetails[] = []
  const range = { prefix, start: start || undefined, limit: keysPerPage + 1, signal }
  for await (const key of nodeClient().details(bucket, range)) keys.push(key)
  return { start, keys: keys.slice(0, keysPerPage), next: keys[keysPerPage]?.key ?? null }
}
