/** Builds the `Write` of a request. */
import type { Write } from '../../../storage/versions/apply-write.ts'
import { contextOf, latestTimeOf, type Versions } from '../../../storage/versions/version.ts'
import { emptyVector } from '../../../storage/versions/version-vector.ts'
import type { ClientContext } from '../signed-context.ts'

type Content = Pick<Write, 'value' | 'contentType' | 'meta'>

export const tombstone: Content = { value: null, contentType: '', meta: [] }

export function writeOf(
  { value, contentType, meta }: Content,
  ttlMs: number,
  seen: ClientContext | null
) {
  return {
    value,
    contentType,
    meta,
    ttlMs,
    context: seen?.context ?? emptyVector,
    headsOnly: seen?.headsOnly ?? false,
    contextTimeMs: seen?.timeMs ?? 0,
    coversAllHeld: value === null && seen === null
  }
}

/** Gives the write the full causal context of `versions`, which may be too large for a header. */
export function superseding(write: Write, versions: Versions): Write {
  if (versions.length === 0) return write
  return { ...write, context: contextOf(versions), contextTimeMs: latestTimeOf(versions) }
}
