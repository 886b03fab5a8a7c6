import { AnnealError } from '../../core/errors.ts'
import { valueBytesOf } from './object-codec.ts'
import type { Versions } from './version.ts'

export interface SiblingLimits {
  /** The most versions that one key may have. */
  readonly siblingsMax: number
  /** The most bytes that the siblings of one key may have together. */
  readonly objectBytesMax: number
}

const howToResolve = 'read it, merge the values, and write the result with the context of that read'

/**
 * Limits the number and the total size of siblings. A write that increases neither is always allowed.
 *
 * Errors: `too_many_siblings`.
 */
export function checkSiblingLimits(
  held: Versions,
  merged: Versions,
  { siblingsMax, objectBytesMax }: SiblingLimits
): void {
  if (merged.length > siblingsMax && merged.length > held.length) {
    throw new AnnealError(
      'too_many_siblings',
      `the key has ${held.length} siblings, and the limit is ${siblingsMax}: ${howToResolve}`,
      { siblings: held.length, siblingsMax }
    )
  }
  if (merged.length < 2) return
  const objectBytes = valueBytesOf(merged)
  if (objectBytes <= objectBytesMax || objectBytes <= valueBytesOf(held)) return
  throw new AnnealError(
    'too_many_siblings',
    `with this write the ${merged.length} siblings of the key would have ${objectBytes} bytes together, and the limit is ${objectBytesMax}: ${howToResolve}`,
    { siblings: held.length, objectBytes, objectBytesMax }
  )
}
