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

/** Returns the options of a put that replaces these values. `ifNew` applies if there are none. */
export function editOf(
  values: readonly ValueInfo[],
  named: EditOptions,
  ifNew: Omit<EditOptions, 'meta'>
): EditOptions & Pick<PutOptions, 'keepTtl'> {
  const { ttlSeconds, contentType, meta } = named
  return {
    contentType: contentType ?? values[0]?.contentType ?? ifNew.contentType,
    meta: meta ?? keptMetaOf(values),
    ...(ttlSeconds === undefined ? keptExpiryOf(values, ifNew.ttlSeconds) : { ttlSeconds })
  }
}

/** Returns the metadata of all siblings. The latest one wins where they differ. */
function keptMetaOf(values: readonly ValueInfo[]): ReadonlyMap<string, string> {
  const oldestFirst = [...values].sort(
    (a, b) => Date.parse(a.lastModified) - Date.parse(b.lastModified)
  )
  return new Map(oldestFirst.flatMap(({ meta }) => [...meta]))
}

/** Returns the options with which a write keeps the expiry of these values. Only the cluster's clock knows how much time is left. */
function keptExpiryOf(values: readonly ValueInfo[], ifNew: number | undefined): PutOptions {
  if (values.length === 0) return { ttlSeconds: ifNew }
  if (values.some(({ expires }) => expires === null)) return { ttlSeconds: 0 }
  // The time to live applies only if the values expire or are deleted before the write arrives.
  return { keepTtl: true, ttlSeconds: Math.max(1, ...values.map(lifetimeSecondsOf)) }
}

/** Returns the whole seconds from the write of a value to its expiry, or 0 if either is unknown. */
function lifetimeSecondsOf({ lastModified, expires }: ValueInfo): number {
  return Math.floor((Date.parse(expires ?? '') - Date.parse(lastModified)) / 1000) || 0
}
