import { DecodeError } from '../../core/errors.ts'
import { isKeptApart } from '../versions/object-codec.ts'
import { DamagedRowError } from './damage.ts'
import { type ObjectKey, parseValueRowKey, valueRowKey } from './keys.ts'
import type { Row } from './row-codec.ts'

/**
 * Whether a value that is kept apart belongs to no row, as when that has rotted or vanished, and has come back with other
 * versions or not at all. Of a damaged row nobody knows what it holds.
 */
export function isStrayValue(rowKey: Buffer, read: (key: ObjectKey) => Row | null): boolean {
  try {
    const key = parseValueRowKey(rowKey)
    const versions = read(key)?.versions ?? []
    return !versions.some((one) => isKeptApart(one) && valueRowKey(key, one.dot).equals(rowKey))
  } catch (thrown) {
    if (thrown instanceof DamagedRowError || thrown instanceof DecodeError) return false
    throw thrown
  }
}
