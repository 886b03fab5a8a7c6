/** The rule of all edits: a write that is based on a read keeps what it does not name. */

import type { PutOptions, ValueInfo } from './types.ts'

/** What an edit may name besides the value. The key keeps whatever is absent here. */
export interface EditOptions {
  /** Seconds until the value expires; 0 removes the expiry. */
  readonly ttlSeconds?: number | undefined
  readonly contentType?: string | undefined
  /** Replaces all metadata, so `{}` removes it. */
  readonly meta?: PutOptions['meta']
}

/**
 * Returns the options of a put that replaces these values. `ifNew` applies if there are none. The node keeps the expiry and the
 * metadata. It must read the key for that, so the put asks for it only if there is something to keep. The copies in the
 * put apply only if the values expire or are deleted before it arrives.
 */
export function editOf(
  values: readonly ValueInfo[],
  named: EditOptions,
  ifNew: Omit<EditOptions, 'meta'>
): EditOptions & Pick<PutOptions, 'keepTtl' | 'keepMeta'> {
  const { ttlSeconds, contentType, meta } = named
  const latest = oldestFirst(values).pop()
  const keepMeta = meta === undefined && values.some((value) => value.meta.size > 0)
  return {
    contentType: contentType ?? latest?.contentType ?? ifNew.contentType,
    meta: meta ?? latest?.meta,
    ...(keepMeta && { keepMeta }),
    ...(ttlSeconds === undefined ? keptExpiryOf(values, ifNew.ttlSeconds) : { ttlSeconds })
  }
}

export function oldestFirst<Value extends ValueInfo>(values: readonly Value[]): Value[] {
  return [...values].sort((a, b) => Date.parse(a.lastModified) - Date.parse(b.lastModified))
}

function keptExpiryOf(values: readonly ValueInfo[], ifNew: number | undefined): PutOptions {
  if (values.length === 0) return { ttlSeconds: ifNew }
  if (values.some(({ expires }) => expires === null)) return { ttlSeconds: 0 }
  return { keepTtl: true, ttlSeconds: Math.max(1, ...values.map(lifetimeSecondsOf)) }
}

/** Returns the whole seconds from the write of a value to its expiry, or 0 if either is unknown. */
function lifetimeSecondsOf({ lastModified, expires }: ValueInfo): number {
  return Math.floor((Date.parse(expires ?? '') - Date.parse(lastModified)) / 1000) || 0
}
