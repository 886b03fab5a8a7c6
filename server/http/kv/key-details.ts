import type { Parts } from '../../../core/bytes.ts'
import { valueBytesOf } from '../../../storage/versions/object-codec.ts'
import type { KeyView } from '../../data/data-request.ts'
import { attributesOf } from './value-formats.ts'

/**
 * Encodes what a HEAD tells about a key that has a value, as JSON. `storedBytes` are those of its values, which the view may
 * lack. Siblings have the attributes of the latest one, and the expiry of the one that lives longest.
 */
export function keyDetails(key: string, view: KeyView, storedBytes: number): Parts {
  const { siblings, etag, context } = view
  const latest = siblings.reduce((a, b) => (b.timeMs > a.timeMs ? b : a))
  const expiries = siblings.map((one) => one.expiresAtMs)
  const expiresAtMs = expiries.includes(0) ? 0 : Math.max(...expiries)
  // A document is shown without a value if its state is too large to load. Any other header has an empty value.
  const size = latest.value === null ? null : valueBytesOf(siblings) || storedBytes
  const attributes = attributesOf({ ...latest, expiresAtMs })
  const details = { key, size, siblings: siblings.length, ...attributes, etag, context }
  return [JSON.stringify(details)]
}
