import { useEffect, useState } from 'preact/hooks'
import { nodeClient } from '../api/call-node.ts'
import { isSameKey } from './drafts.ts'
import { fetchKeyContent, type KeyAddress, type KeyContent } from './key-requests.ts'

/** Whether the values that are shown are still those of the key. */
export type Freshness = 'current' | 'changed' | 'unknown'

/** The latest news about the key, which holds only for the read that was shown when it arrived. */
interface Finding {
  readonly content: KeyContent
  readonly freshness: Freshness
  /** By `performance.now`. */
  readonly atMs: number
}

const checkIntervalMs = 3000
const checkTimeoutMs = 10_000

/**
 * Compares the ETag of the open key with that of its read, at intervals and while the view is visible. The watch of the list only
 * makes the news faster, because it has gaps and may not cover the key. A second watch would take one more of the six connections
 * that a browser opens to a node.
 */
export function useFreshness(
  name: KeyAddress | undefined,
  content: KeyContent | undefined,
  isVisible: boolean
): { freshness: Freshness; noteChange(changed: KeyAddress, etag: string | null): void } {
  const [latest, setLatest] = useState<Finding | null>(null)
  const finding = latest?.content === content ? latest : null
  const freshness = finding?.freshness ?? 'current'

  function note(found: Freshness): void {
    if (content !== undefined) setLatest({ content, freshness: found, atMs: performance.now() })
  }
  const noteEtag = (etag: string | null) => note(etag === content?.etag ? 'current' : 'changed')

  useEffect(() => {
    if (name === undefined || content === undefined || !isVisible) return undefined
    const stop = new AbortController()
    const check = async () => {
      const signal = AbortSignal.any([stop.signal, AbortSignal.timeout(checkTimeoutMs)])
      const etag = await fetchEtag(name, signal).catch(() => undefined)
      if (stop.signal.aborted) return
      if (etag !== undefined) noteEtag(etag)
      else note(freshness === 'changed' ? 'changed' : 'unknown')
    }
    const dueMs = (finding?.atMs ?? content.readAtMs) + checkIntervalMs
    const timer = setTimeout(check, dueMs - performance.now())
    return () => {
      clearTimeout(timer)
      stop.abort()
    }
  }, [content, finding, isVisible])

  return {
    freshness,
    noteChange(changed, etag) {
      if (name !== undefined && isSameKey(changed, name)) noteEtag(etag)
    }
  }
}

/**
 * Returns null if the key has no value. A listing loads no large value. Like a watch, it asks a majority whatever the bucket's
 * quorum is, because a single replica may be behind.
 */
async function fetchEtag(name: KeyAddress, signal: AbortSignal): Promise<string | null> {
  const { bucket, key } = name
  // A URL cannot name such a key.
  if (!key.isWellFormed()) return (await fetchKeyContent(name)).etag
  const range = { start: key, end: `${key}\0`, r: 'local_quorum', signal } as const
  for await (const { etag } of nodeClient().details(bucket, range)) return etag
  return null
}
