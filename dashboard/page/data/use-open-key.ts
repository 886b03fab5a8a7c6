import { useEffect, useState } from 'preact/hooks'
import type { KeyStatus } from '../../../client/gen/admin-types.ts'
import type { BucketProperties } from '../../../client/types.ts'
import { messageOf } from '../../../core/errors.ts'
import { nodeClient } from '../api/call-node.ts'
import { retryLoadMs } from '../hooks/use-polled.ts'
import { discardDrafts, isChanged, isSameKey } from './drafts.ts'
import { failureText } from './failure-text.ts'
import { fetchKeyContent, type KeyAddress, type KeyContent } from './key-requests.ts'
import { type Freshness, useFreshness } from './use-freshness.ts'

/** What the page knows of the open key. The optional fields arrive one after another. */
export interface ShownKey {
  /** A new object for each read, so that the late responses of an earlier read can be told apart. */
  readonly name: KeyAddress
  /** Null if the node did not tell the properties. */
  readonly bucket?: BucketProperties | null
  readonly inspection?: KeyStatus | undefined
  readonly inspectionError?: string | undefined
  readonly content?: KeyContent
  readonly contentError?: string | undefined
}

export interface KeyController {
  readonly shown: ShownKey | null
  readonly freshness: Freshness
  open(name: KeyAddress): void
  close(): void
  /** Reads the key again after a write. Resolves with null if the read fails. */
  reread(): Promise<KeyContent | null>
  /** Changes what is shown, unless another read has started since this render. */
  update(change: Partial<ShownKey>): void
  /** Notes that some key has changed. The values that are shown stay until the user asks for the new ones. */
  noteChange(name: KeyAddress, etag: string | null): void
}

/**
 * Holds the key that the data view shows. While the view is visible, it asks again for the parts that an outage has withheld.
 * `onWritten` is called after the user has written or deleted the key.
 */
export function useOpenKey(isVisible: boolean, onWritten: () => void): KeyController {
  const [shown, setShown] = useState<ShownKey | null>(null)
  const { freshness, noteChange } = useFreshness(shown?.name, shown?.content, isVisible)

  function updateIf(name: KeyAddress | undefined, change: Partial<ShownKey>): void {
    setShown((now) => (now !== null && now.name === name ? { ...now, ...change } : now))
  }

  async function read(name: KeyAddress): Promise<KeyContent | null> {
    // A read repairs the replicas, so they are inspected first.
    updateIf(name, await inspect(name))
    const result = await readContent(name)
    updateIf(name, result)
    return result.content ?? null
  }

  useEffect(() => {
    if (shown === null || !isVisible || !isIncomplete(shown)) return undefined
    const { name, content } = shown
    const timer = setTimeout(async () => {
      const inspected = await inspect(name)
      // Values that are shown stay, so that a write replaces only what the user has had time to see.
      updateIf(name, { ...inspected, ...(content === undefined && (await readContent(name))) })
    }, retryLoadMs)
    return () => clearTimeout(timer)
  }, [shown, isVisible])

  return {
    shown,
    freshness,
    open(name) {
      discardDrafts((draft) => !isChanged(draft))
      setShown({ name })
      void read(name)
    },
    close: () => setShown(null),
    async reread() {
      if (shown === null) return null
      const name = { ...shown.name }
      discardDrafts((draft) => isSameKey(draft.name, name) && !isChanged(draft))
      setShown((now) => (now !== null && isSameKey(now.name, name) ? { name } : now))
      const content = await read(name)
      onWritten()
      return content
    },
    update: (change) => updateIf(shown?.name, change),
    noteChange
  }
}

async function inspect({ bucket, key }: KeyAddress): Promise<Partial<ShownKey>> {
  const client = nodeClient()
  const [properties, inspected] = await Promise.all([
    client.bucket(bucket).catch(() => null),
    client.key(bucket, key).then(
      (inspection) => ({ inspection, inspectionError: undefined }),
      (thrown) => ({ inspection: undefined, inspectionError: messageOf(thrown) })
    )
  ])
  return { bucket: properties, ...inspected }
}

function readContent(name: KeyAddress): Promise<Pick<ShownKey, 'content' | 'contentError'>> {
  return fetchKeyContent(name).then(
    (content) => ({ content, contentError: undefined }),
    (thrown) => ({ contentError: failureText(thrown) })
  )
}

/** Whether the read has ended without the values, the type of the bucket, or the state of some replica. */
function isIncomplete({ bucket, inspection, content, contentError }: ShownKey): boolean {
  if (content === undefined) return contentError !== undefined
  const isInspected = inspection?.replicas.every(({ state }) => state !== 'unreachable') === true
  return bucket === null || !isInspected
}
