import { useState } from 'preact/hooks'
import type { KeyStatus } from '../../../client/gen/admin-types.ts'
import type { BucketProperties, Sibling } from '../../../client/types.ts'
import { messageOf } from '../../../core/errors.ts'
import { nodeClient } from '../api/call-node.ts'
import { fetchKeyContent, type KeyAddress, type KeyContent } from './key-requests.ts'

/** What the page knows of the open key. The optional fields arrive one after another. */
export interface ShownKey {
  /** A new object for each read, so that the late responses of an earlier read can be told apart. */
  readonly name: KeyAddress
  /** Null if the node did not tell the properties. */
  readonly bucket?: BucketProperties | null
  readonly inspection?: KeyStatus
  readonly inspectionError?: string
  readonly content?: KeyContent
  readonly contentError?: string
  /** Present while the editor is open. A new key has no value to start from. */
  readonly draft?: { readonly basedOn: Sibling | null } | undefined
}

export interface KeyController {
  readonly shown: ShownKey | null
  open(name: KeyAddress): void
  /** Reads the key again after a write, and resolves with the number of the values that are shown now. A failed read shows none. */
  reread(): Promise<number>
  /** Changes what is shown, unless another read has started since this render. */
  update(change: Partial<ShownKey>): void
  /** Closes the key if it belongs to this bucket, unless the user is editing it. */
  closeIn(bucket: string): void
}

/** Holds the key that the data view shows. `onListChange` is called when the user has created or deleted it. */
export function useOpenKey(onListChange: () => void): KeyController {
  const [shown, setShown] = useState<ShownKey | null>(null)

  function updateIf(name: KeyAddress | undefined, change: Partial<ShownKey>): void {
    setShown((now) => (now !== null && now.name === name ? { ...now, ...change } : now))
  }

  async function read(name: KeyAddress): Promise<number> {
    // A read repairs the replicas, so they are inspected first.
    const client = nodeClient()
    const [bucket, inspected] = await Promise.all([
      client.bucket(name.bucket).catch(() => null),
      client.key(name.bucket, name.key).then(
        (inspection) => ({ inspection }),
        (thrown) => ({ inspectionError: messageOf(thrown) })
      )
    ])
    updateIf(name, { bucket, ...inspected })
    try {
      const content = await fetchKeyContent(name)
      updateIf(name, { content })
      return content.values.length
    } catch (thrown) {
      updateIf(name, { contentError: messageOf(thrown) })
      return 0
    }
  }

  return {
    shown,
    open(name) {
      setShown({ name })
      void read(name)
    },
    async reread() {
      if (shown === null) return 0
      const name = { ...shown.name }
      setShown((now) => (now?.name === shown.name ? { name } : now))
      const count = await read(name)
      if ((count === 0) !== (shown.content?.values.length === 0)) onListChange()
      return count
    },
    update: (change) => updateIf(shown?.name, change),
    closeIn: (bucket) => setShown((now) => (now?.name.bucket === bucket && !now.draft ? null : now))
  }
}
