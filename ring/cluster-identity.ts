import { toHex } from '../core/bytes.ts'
import { DecodeError } from '../core/errors.ts'
import { hash128 } from '../core/hash.ts'

/**
 * Names a cluster. Each founder draws an id, and founders that meet before there is data put their ids together. So two
 * nodes are of one cluster if they have an id in common, even where the first writes came to both of them at once, before
 * either knew all founders. One agreed id would need a consensus there: A takes the id of C, then A and B each take a write,
 * A under the id of C and B under that of A, and two linked nodes would refuse each other for ever.
 */
export interface ClusterIdentity {
  /** In order; people are shown the first. None where the data was written by release 0.1, which knew no ids. */
  readonly ids: readonly string[]
  /** The cluster has data. A node without data takes over the identity of a cluster that has some. */
  readonly sealed: boolean
}

/** With more founders than this, the lowest ids are kept. */
export const clusterIdsMax = 64
const idPattern = /^[0-9a-f]{32}$/

/** Associative, commutative, idempotent. Answers `a` itself where `b` adds nothing to it. */
export function mergeClusterIds(a: readonly string[], b: readonly string[]): readonly string[] {
  if (b.every((id) => a.includes(id))) return a
  const merged = [...new Set([...a, ...b])].sort().slice(0, clusterIdsMax)
  return merged.every((id) => a.includes(id)) ? a : merged
}

export function shareClusterId(a: readonly string[], b: readonly string[]): boolean {
  return a.some((id) => b.includes(id))
}

/** The ids of the cluster that copies of data directories make up: the same for all copies of one cluster. */
export function copiedClusterIds(ids: readonly string[]): readonly string[] {
  return ids.map((id) => toHex(hash128(Buffer.from(`copy of ${id}`)))).sort()
}

/** Whether both have data, and of different clusters. Where one has no id yet, only its members can tell. */
export function areDifferentClusters(a: ClusterIdentity, b: ClusterIdentity): boolean {
  const haveIds = a.ids.length > 0 && b.ids.length > 0
  return a.sealed && b.sealed && haveIds && !shareClusterId(a.ids, b.ids)
}

/** Errors: DecodeError. */
export function validateClusterIds(ids: readonly string[]): void {
  if (!Array.isArray(ids) || ids.length > clusterIdsMax) {
    throw new DecodeError(`no list of at most ${clusterIdsMax} cluster ids`)
  }
  for (const [index, id] of ids.entries()) {
    if (typeof id !== 'string' || !idPattern.test(id)) {
      throw new DecodeError(`the cluster id ${JSON.stringify(id)} is not 32 hexadecimal digits`)
    }
    const before = ids[index - 1]
    if (before !== undefined && before >= id) throw new DecodeError('cluster ids out of order')
  }
}
