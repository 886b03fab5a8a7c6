import { decodeHint, hintRowKey } from '../../../storage/hints/hint-row.ts'
import {
  isMalformed,
  type ObjectKey,
  parseObjectKey,
  valueRowKey
} from '../../../storage/rows/keys.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { decodeRow, decodeSealed } from '../../../storage/rows/row-codec.ts'
import { storedBucket } from '../../../storage/rows/stored-bucket.ts'
import { isLargeValue } from '../../../storage/versions/object-codec.ts'
import type { ConflictMode, Version } from '../../../storage/versions/version.ts'
import { bucket, idOf } from '../workload/written-values.ts'
import type { SimDisk } from '../world/sim-disk.ts'
import type { SimNode } from '../world/sim-node.ts'
import type { WriteId } from './key-history.ts'

// Caching by buffer is safe because a rewritten row gets a new buffer.
const writesOfRow = new WeakMap<Buffer, readonly WriteId[]>()
const versionsOfRow = new WeakMap<Buffer, readonly Version[]>()
const nothing: readonly WriteId[] = []
// Stays small because all lives use the same key names.
const keysByName = { siblings: new Map<string, ObjectKey>(), lww: new Map<string, ObjectKey>() }

/** A life with `lww` gives its bucket that type once, before the first write. */
export function keyNamed(name: string, mode: ConflictMode): ObjectKey {
  const known = keysByName[mode].get(name)
  if (known !== undefined) return known
  const generation = { number: mode === 'lww' ? 1 : 0, type: mode }
  const key = keyOf(storedBucket(bucket, generation), Buffer.from(name))
  keysByName[mode].set(name, key)
  return key
}

/**
 * Returns the writes of a key that would survive a power failure, without tombstones. Damaged data counts as missing.
 * The same row gives the same array.
 */
export function writesOnDisk(disk: SimDisk, key: ObjectKey): readonly WriteId[] {
  const bytes = disk.peek(key.id)
  if (bytes === undefined) return nothing
  const known = writesOfRow.get(bytes)
  if (known !== undefined) return known
  const writes = versionsOnDisk(disk, key.id)
    .filter(({ tombstone }) => !tombstone)
    .flatMap((version) => {
      const value = version.value ?? largeValueOnDisk(disk, key, version)
      return value === null ? [] : [idOf(value)]
    })
  writesOfRow.set(bytes, writes)
  return writes
}

/** Like `writesOnDisk`, for a row that a former replica has turned into a hint for itself. */
export function writesHandedOver({ id, disk }: SimNode, key: ObjectKey): readonly WriteId[] {
  return hintOnDisk(disk, id, key).flatMap(({ tombstone, value }) =>
    tombstone || value === null ? [] : [idOf(value)]
  )
}

/** Returns the versions in a hint, including tombstones. Empty if the hint is missing or damaged. */
export function hintOnDisk(disk: SimDisk, target: string, key: ObjectKey): readonly Version[] {
  const row = hintRowKey(target, key)
  const bytes = disk.peek(row.toString('latin1'))
  return bytes === undefined ? [] : versionsOfHint(row, bytes)
}

/** Whether the disk holds a hint of the key for one of the targets, synced or not. */
export function keepsHintsOf(disk: SimDisk, targets: readonly string[], key: ObjectKey): boolean {
  return targets.some((target) => {
    const row = hintRowKey(target, key).toString('latin1')
    return (disk.look(row) ?? disk.peek(row)) !== undefined
  })
}

/** Like `hintOnDisk`, given the bytes of the row. */
export function versionsOfHint(row: Buffer, bytes: Buffer): readonly Version[] {
  const known = versionsOfRow.get(bytes)
  if (known !== undefined) return known
  const sealed = opened(row, bytes)
  const versions = sealed === null ? [] : decodeHint(sealed).versions
  versionsOfRow.set(bytes, versions)
  return versions
}

/** Returns the versions of a row. Empty if the row is damaged or is not an object row. */
export function versionsOnDisk(disk: SimDisk, rowId: string): readonly Version[] {
  const bytes = disk.peek(rowId)
  if (bytes === undefined) return []
  const known = versionsOfRow.get(bytes)
  if (known !== undefined) return known
  const versions = versionsOf(Buffer.from(rowId, 'latin1'), bytes)
  versionsOfRow.set(bytes, versions)
  return versions
}

/** Like `versionsOnDisk`, given the bytes of the row. */
export function versionsOf(rowKey: Buffer, bytes: Buffer): readonly Version[] {
  try {
    return decodeRow(rowKey, bytes).versions
  } catch {
    return []
  }
}

/** Returns when the version was deleted or expires, or null if it is permanent. */
export function diesAtMs({ tombstone, timeMs, expiresAtMs }: Version): number | null {
  return tombstone || expiresAtMs > 0 ? Math.max(Math.floor(timeMs), expiresAtMs) : null
}

/** Whether the row exists and its key or contents are damaged. */
export function isUnreadable(disk: SimDisk, rowId: string): boolean {
  const bytes = disk.look(rowId)
  if (bytes === undefined) return false
  const rowKey = Buffer.from(rowId, 'latin1')
  if (isMalformed(rowKey)) return true
  try {
    return versionsInUse(disk, rowId).length < decodeRow(rowKey, bytes).versions.length
  } catch {
    return true
  }
}

/** Returns the versions and values that the node could read now. Empty if the row key is damaged. */
export function versionsInUse(disk: SimDisk, rowId: string): readonly Version[] {
  const bytes = disk.look(rowId)
  if (bytes === undefined) return []
  const rowKey = Buffer.from(rowId, 'latin1')
  if (isMalformed(rowKey)) return []
  const key = parseObjectKey(rowKey)
  return versionsOf(rowKey, bytes).filter((version) => {
    if (!isLargeValue(version)) return true
    const row = valueRowKey(key, version.dot)
    return (
      opened(row, disk.files.resolve(row, disk.look(row.toString('latin1')), 'visible')) !== null
    )
  })
}

function largeValueOnDisk(disk: SimDisk, key: ObjectKey, { dot }: Version): Uint8Array | null {
  const row = valueRowKey(key, dot)
  return opened(row, disk.files.resolve(row, disk.peek(row.toString('latin1')), 'durable'))
}

function opened(row: Buffer, bytes: Buffer | undefined): Uint8Array | null {
  if (bytes === undefined) return null
  try {
    return decodeSealed(row, bytes)
  } catch {
    return null
  }
}
