import type { IncomingMessage } from 'node:http'
import { badParameter } from '../../../core/errors.ts'
import type { Conditions } from '../../data/conditions.ts'

/** Returns the conditions of a write, or undefined if it has none. Errors: `bad_parameter`. */
export function conditionsOf(
  ifMatch: string | undefined,
  ifNoneMatch: string | undefined
): Conditions | undefined {
  if (ifMatch === undefined && ifNoneMatch === undefined) return undefined
  // An empty list excludes no ETag, so the write would replace any value.
  if (ifNoneMatch?.trim() === '')
    throw badParameter('If-None-Match', 'If-None-Match is empty: give it an ETag, or *')
  return { ifMatch, ifNoneMatch }
}

/** The bytes of a value from `start` up to but not including `end`. */
export interface RequestedRange {
  readonly start: number
  readonly end: number
}

const oneRange = /^bytes=[ \t,]*(\d*)-(\d*)[ \t,]*$/i

/**
 * Returns the part of a value that `Range` and `If-Range` select (RFC 9110, section 14). The RFC allows a server to
 * ignore a range, which this function does for another unit, a malformed range and a list of ranges.
 */
export function requestedRangeOf(
  { method, headers }: Pick<IncomingMessage, 'method' | 'headers'>,
  size: number,
  etag: string
): RequestedRange | 'whole' | 'unsatisfiable' {
  const { range, 'if-range': ifRange } = headers
  if (range === undefined || method !== 'GET') return 'whole'
  // A date never matches, because a key can be written twice within one second.
  if (ifRange !== undefined && ifRange !== `"${etag}"`) return 'whole'
  const [, first = '', last = ''] = oneRange.exec(range) ?? []
  if (first === '') {
    if (last !== '' && Number(last) === 0) return 'unsatisfiable'
    // `Content-Range` cannot describe a part of an empty value.
    return last === '' || size === 0
      ? 'whole'
      : { start: Math.max(0, size - Number(last)), end: size }
  }
  const start = Number(first)
  if (last !== '' && Number(last) < start) return 'whole'
  if (start >= size) return 'unsatisfiable'
  return { start, end: last === '' ? size : Math.min(Number(last) + 1, size) }
}
