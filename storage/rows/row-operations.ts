import { assert } from '../../core/assert.ts'
import { checkInput } from '../../core/errors.ts'
import { isKnown, merge } from '../versions/merge.ts'
import {
  encodeObject,
  hasLargeValue,
  isLargeValue,
  isPlainObject
} from '../versions/object-codec.ts'
import { hashObject, isOrderedByDot, type Versions } from '../versions/version.ts'
import type { Actor } from '../versions/version-vector.ts'
import type { Damage } from './damage.ts'
import type { DatabaseOperation } from './database.ts'
import { type ObjectKey, valueRowKey } from './keys.ts'
import { encodeRow, encodeSealed, type Row } from './row-codec.ts'

/** The result of a mutation. Empty `versions` delete the row. */
export interface NewRow {
  readonly versions: Versions
  readonly localActor: Actor | null
  /** `encodeObject(versions, 'row')`, if the caller has it. */
  readonly objectBytes?: Buffer | null
}

export type StoredRow = Row | null | 'damaged'

/** A row that has lost some large values. `versions` are the others, with their values. */
export interface IntactVersions {
  readonly versions: Versions
  readonly lost: Versions
}

/**
 * Keeps the siblings of a lost value only if that value or a successor returns. Otherwise their causal contexts could
 * cover versions that only the lost one superseded, and delete them on other replicas.
 */
export function withIntact(next: NewRow, { versions, lost }: IntactVersions): NewRow {
  if (!lost.every((version) => isKnown(next.versions, version, 'siblings'))) return next
  return { versions: merge(next.versions, versions, 'siblings'), localActor: null }
}

/** Hashes and encodes the result of a mutation. Returns null if the row is deleted. */
export function makeRow(next: NewRow): Row | null {
  if (next.versions.length === 0) return null
  // Any other order would change the object's hash, and the row could not be decoded again.
  assert(isOrderedByDot(next.versions), 'the versions of a row are ordered by dot')
  return {
    versions: next.versions,
    localActor: next.localActor,
    objectHash: hashObject(next.versions),
    objectBytes: next.objectBytes ?? encodeObject(next.versions, 'row')
  }
}

/** Writes the row and its new large values, and deletes the superseded ones. */
export function rowOperations(
  key: ObjectKey,
  current: Row | null,
  row: Row | null
): DatabaseOperation[] {
  const operations: DatabaseOperation[] =
    row === null
      ? [{ type: 'del', key: key.row }]
      : [{ type: 'put', key: key.row, value: encodeRow(key.row, row) }]
  for (const version of largeOnlyIn(row, current)) {
    const rowKey = valueRowKey(key, version.dot)
    checkInput(version.value !== null, 'a new version lacks its large value')
    assert(version.value.length === version.size, 'a version knows the size of its value')
    operations.push({ type: 'put', key: rowKey, value: encodeSealed(rowKey, version.value) })
  }
  for (const version of largeOnlyIn(current, row)) {
    operations.push({ type: 'del', key: valueRowKey(key, version.dot) })
  }
  return operations
}

/** The versions of `row` with a large value that `other` lacks. An expired version keeps its dot and loses its value. */
export function largeOnlyIn(row: Row | null, other: Row | null): Versions {
  if (row === null || isPlainObject(row.objectBytes)) return []
  const others = other?.versions ?? []
  return row.versions.filter((one) => isLargeValue(one) && !hasLargeValue(others, one.dot))
}

/** Deletes the large values that are known to be damaged. */
export function removalsOfDamage(key: ObjectKey, damage: Damage | undefined): DatabaseOperation[] {
  if (damage === undefined || damage === 'row') return []
  return damage.map((dot) => ({ type: 'del', key: valueRowKey(key, dot) }))
}
