import {
  collectionForms,
  collectionTypeOf,
  parseCollection
} from '../../../core/collection-json.ts'
import { AnnealError, badBody, badParameter } from '../../../core/errors.ts'
import {
  collectionMembersMax,
  contentTypeBytesMax,
  metaBytesMax,
  metaEntriesMax
} from '../../../core/limits.ts'
import { sumOf } from '../../../core/lists.ts'
import type { Meta } from '../../../storage/versions/version.ts'
import type { Sibling } from '../../../storage/versions/write.ts'
import { objectBytesOf } from '../../config/object-bytes.ts'
import type { Config } from '../../config/schema.ts'

type Content = Pick<Sibling, 'value' | 'contentType'>

/** Checks the value of a client's put. Errors: `value_too_large`, `bad_parameter`, `bad_body`. */
export function checkPut(put: Content, limits: Config['limits']): void {
  checkValueSize(put, limits)
  checkContentType(put.contentType)
  const type = collectionTypeOf(put.contentType)
  if (type === undefined || parseCollection(type, put.value) !== null) return
  throw badBody(
    `the value is not a valid ${put.contentType}, so Redis would take it for a string, and nothing was written: give it 1 to ${collectionMembersMax} items as in ${collectionForms[type].example}, or give it another content type`
  )
}

/** Errors: `bad_parameter`. */
export function checkMeta(meta: Meta): void {
  // The whole header line counts.
  const bytes = sumOf(meta, ([name, text]) => `x-meta-${name}: ${text}\r\n`.length)
  if (meta.length <= metaEntriesMax && bytes <= metaBytesMax) return
  throw new AnnealError(
    'bad_parameter',
    `there are ${meta.length} X-Meta headers with ${bytes} bytes, names included; the limit is ${metaEntriesMax} with ${metaBytesMax} bytes, so that responses fit through proxies: put the rest into the value`,
    { parameter: 'X-Meta', metaEntriesMax, metaBytesMax }
  )
}

/** Checks the size of a value. Errors: `value_too_large`. */
export function checkValueSize({ value }: Content, { maxValueBytes }: Config['limits']): void {
  if (value.length <= maxValueBytes) return
  const message = `the value has ${value.length} bytes, and the limit is ${maxValueBytes}`
  throw new AnnealError('value_too_large', message, { maxValueBytes })
}

/** Checks values that are written together. Errors: `value_too_large`, `bad_parameter`, `too_many_siblings`. */
export function checkSiblings(
  siblings: readonly (Content & { readonly meta: Meta })[],
  limits: Config['limits']
): void {
  for (const sibling of siblings) {
    checkValueSize(sibling, limits)
    checkContentType(sibling.contentType)
    if (sibling.meta.length <= metaEntriesMax) continue
    const message = `a value has ${sibling.meta.length} meta entries, and the limit is ${metaEntriesMax}`
    throw new AnnealError('bad_parameter', message, { metaEntriesMax })
  }
  const { maxSiblings: siblingsMax } = limits
  if (siblings.length > siblingsMax) {
    const message = `${siblings.length} siblings are given, and a key may have ${siblingsMax}: merge them, or raise limits.maxSiblings`
    throw new AnnealError('too_many_siblings', message, { siblings: siblings.length, siblingsMax })
  }
  const objectBytes = sumOf(siblings, ({ value }) => value.length)
  const objectBytesMax = objectBytesOf(limits)
  if (objectBytes > objectBytesMax) {
    const message = `the given siblings have ${objectBytes} bytes together, and the limit is ${objectBytesMax}: merge them`
    throw new AnnealError('too_many_siblings', message, { objectBytes, objectBytesMax })
  }
}

export const headerValue = /^[\t\x20-\x7e\x80-\xff]+$/

/**
 * Checks that a content type is a valid header value. Reads return it as a header, so an invalid one would make the
 * value unreadable.
 */
function checkContentType(contentType: string): void {
  const isTooLong = contentType.length > contentTypeBytesMax
  if (!isTooLong && headerValue.test(contentType)) return
  const message = isTooLong
    ? `the content type has ${contentType.length} characters, and the limit is ${contentTypeBytesMax}`
    : 'the content type is empty or not a valid header value: give one such as text/plain'
  throw badParameter('Content-Type', message)
}
