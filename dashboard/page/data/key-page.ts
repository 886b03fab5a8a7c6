import { nodeClient } from '../api/call-node.ts'

export const keysPerPage = 100

export interface KeySelection {
  readonly bucket: string
  readonly prefix: string
}

/** The keys of a bucket from `start` on and before `next`, in the order of their bytes. */
export interface ShownKeyPage {
  readonly start: string
  readonly keys: readonly string[]
  /** The start of the next page, or null on the last page. */
  readonly next: string | null
}

export async function fetchKeyPage(
  { bucket, prefix }: KeySelection,
  start: string,
  signal: AbortSignal
): Promise<ShownKeyPage> {
  const keys: string[] = []
  const range = { prefix, start: start || undefined, limit: keysPerPage + 1, signal }
  for await (const key of nodeClient().keys(bucket, range)) keys.push(key)
  return { start, keys: keys.slice(0, keysPerPage), next: keys[keysPerPage] ?? null }
}

/** Returns the page after a key was written or deleted, or the same page if that does not change it. */
export function withKeyChange(page: ShownKeyPage, key: string, isPresent: boolean): ShownKeyPage {
  const { start, next } = page
  const isOnPage = compareUtf8(key, start) >= 0 && (next === null || compareUtf8(key, next) < 0)
  if (!isOnPage || page.keys.includes(key) === isPresent) return page
  const keys = isPresent
    ? [...page.keys, key].sort(compareUtf8)
    : page.keys.filter((other) => other !== key)
  return { start, keys: keys.slice(0, keysPerPage), next: keys[keysPerPage] ?? next }
}

const encoder = new TextEncoder()

/** Compares by UTF-8 bytes, as a listing does. The operator `<` differs for keys with emoji. */
function compareUtf8(a: string, b: string): number {
  return indexedDB.cmp(encoder.encode(a), encoder.encode(b))
}
