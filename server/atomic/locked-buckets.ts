import { equalBytes } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Row } from '../../storage/rows/row-codec.ts'
import { bucketNameOf } from '../../storage/rows/stored-bucket.ts'
import { isLockedObject } from '../../storage/versions/object-codec.ts'
import { decodeIntent } from './intent-codec.ts'

/** Remembers in which buckets this process has stored a lock of an atomic write on several keys. A backup asks for them. */
export class LockedBuckets {
  /** The number of locks so far. */
  count = 0
  /** For each bucket, the number of its latest lock. */
  readonly #latest = new Map<string, number>()

  noteRow(key: ObjectKey, row: Row | null): void {
    if (row === null || !isLockedObject(row.objectBytes) || isOnlyKey(key, row)) return
    this.#latest.set(bucketNameOf(key.bucket), ++this.count)
  }

  /** Returns the buckets that have got a lock since `count` had this value. */
  since(count: number): string[] {
    return [...this.#latest].filter(([, latest]) => latest > count).map(([bucket]) => bucket)
  }
}

/** Whether the intent in a row belongs to a transaction without other keys. */
function isOnlyKey({ key }: ObjectKey, { versions: [version] }: Row): boolean {
  const bytes = version?.acceptance?.intent?.bytes
  try {
    const intent = bytes && decodeIntent(bytes)
    return intent?.others.length === 0 && equalBytes(intent.anchor, key)
  } catch (thrown) {
    if (thrown instanceof DecodeError) return false
    throw thrown
  }
}
