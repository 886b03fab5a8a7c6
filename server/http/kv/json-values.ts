/** Reads the values of a batch request. Errors: `bad_body`, `bad_parameter`. */

import { badBody } from '../../../core/errors.ts'
import type { GivenSibling } from '../../quorum/write/set-siblings.ts'
import type { SiblingJson } from '../schemas/batch.ts'
import { metaOfJson } from './meta-headers.ts'
import { defaultContentType } from './value-formats.ts'

export function siblingOfJson(sibling: SiblingJson): GivenSibling {
  const { value, contentType, meta = {}, expires, lastModified } = sibling
  return {
    value: decodeValue(value, 'a sibling'),
    contentType: contentType ?? defaultContentType,
    meta: metaOfJson(meta),
    expiresAtMs: expires === undefined ? undefined : expiryOf(expires),
    timeMs: lastModified === undefined ? undefined : timeOf('lastModified', lastModified)
  }
}

function expiryOf(expires: string | null): number {
  // An expiry of 0 would mean never.
  return expires === null ? 0 : Math.max(1, timeOf('expires', expires))
}

const timeWithZone = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[+-]\d\d:\d\d)$/

function timeOf(field: string, text: string): number {
  const timeMs = timeWithZone.test(text) ? Date.parse(text) : NaN
  // `Date.parse` takes the 31st of February for a day in March.
  const isInMonth = new Date(text.slice(0, 10)).getUTCDate() === Number(text.slice(8, 10))
  if (!Number.isNaN(timeMs) && isInMonth) return timeMs
  const message = `${field} is ${JSON.stringify(text.slice(0, 64))}: it must be a time such as 2030-01-31T12:00:00Z`
  throw badBody(message)
}

export function decodeValue(base64: string, what: string): Buffer {
  const padded = base64.padEnd(4 * Math.ceil(base64.length / 4), '=')
  const bytes = Buffer.allocUnsafe(Buffer.byteLength(padded, 'base64'))
  try {
    // The decoder skips white space, and then writes too few bytes.
    if (bytes.setFromBase64(padded, { lastChunkHandling: 'strict' }).written === bytes.length)
      return bytes
  } catch {
    // The message below says all that the decoder knows.
  }
  throw badBody(`the value of ${what} is not base64`)
}
