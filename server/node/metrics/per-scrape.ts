import type { Clock } from '../../../core/ports.ts'

const scrapeMs = 100

/** Wraps an expensive reading, so that the metrics of one scrape share its result. */
export function perScrape<T>(clock: Clock, read: () => T): () => T {
  let latest: { readonly value: T; readonly atMs: number } | null = null
  return () => {
    if (latest === null || clock.monotonic() - latest.atMs > scrapeMs) {
      latest = { value: read(), atMs: clock.monotonic() }
    }
    return latest.value
  }
}
