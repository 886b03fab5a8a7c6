import { toHex } from '../../core/bytes.ts'
import { DecodeError } from '../../core/errors.ts'
import { hash128 } from '../../core/hash.ts'

/**
 * Identifies a cluster. Each founder draws an id, and founders pool their ids until there is data. Two nodes belong to
 * one cluster if they share an id.
 *
 * A single id would need consensus: A and B use the id of A; A adopts the id of C; A and B each take a write; now two
 * linked nodes refuse each other for ever.
 */
export interface ClusterIdentity {
  /** Sorted; operators see the first. Empty until a cluster of release 0.1 is fully upgraded. */
  readonly ids: readonly string[]
  /** The cluster has taken a write, so changing the ring would move data. Never reverts. */
  readonly sealed: boolean
}

/** With more founders than this, the lowest ids are kept. */
export const clusterIdsMax = 64
const idPattern = /^[0-9a-f]{32}$/

/** Returns the union, or `a` itself if `b` adds nothing. */
export function mergeClusterIds(a: readonly string[], b: readonly string[]): readonly string[] {
  if (b.every((id) => a.includes(id))) return a
  const merged = [...new Set([...a, ...b])].sort().slice(0, clusterIdsMax)
  return merged.every((id) => a.includes(id)) ? a : merged
}

export function shareClusterId(a: readonly string[], b: readonly string[]): boolean {
  return a.some((id) => b.includes(id))
}

/** Derives the ids that all copies of one cluster's directories share. */
export function copiedClusterIds(ids: readonly string[]): readonly string[] {
  return ids.map((id) => toHex(hash128(Buffer.from(`copy of ${id}`)))).sort()
}

/** Whether both hold data and have ids, but none in common. */
export function areDifferentClusters(a: ClusterIdentity, b: ClusterIdentity): boolean {
  const haveIds = a.ids.length > 0 && b.ids.length > 0
  return a.sealed && b.sealed && haveIds && !shareClusterId(a.ids, b.ids)
}

/** Errors: DecodeError. */
export function validateClusterIds(ids: readonly string[]): void {
  if (!Array.isArray(ids) || ids.length > clusterIdsMax) {
    throw new DecodeError(`expected a list of at most ${clusterIdsMax} cluster ids`)
  }
  for (const [index, id] of ids.entries()) {
    if (typeof id !== 'string' || !idPattern.test(id)) {
      throw new DecodeError(`the cluster id ${JSON.stringify(id)} is not 32 hexadecimal digits`)
    }
    const before = ids[index - 1]
    if (before !== undefined && before >= id) throw new DecodeError('cluster ids out of order')
  }
}
