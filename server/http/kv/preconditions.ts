import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import type { Conditions } from '../../data/conditions.ts'

/** Reads the conditional headers of a write. Returns undefined if there are none. */
export function conditionsOf(headers: IncomingHttpHeaders): Conditions | undefined {
  const {
    'if-match': ifMatch,
    'if-none-match': ifNoneMatch,
    'if-unmodified-since': since
  } = headers
  // RFC 9110, 13.1.4: the date is ignored if it is invalid or comes with If-Match.
  const sinceMs = since === undefined || ifMatch !== undefined ? NaN : Date.parse(since)
  const unmodifiedSinceMs = Number.isNaN(sinceMs) ? undefined : sinceMs
  if ((ifMatch ?? ifNoneMatch ?? unmodifiedSinceMs) === undefined) return undefined
  return { ifMatch, ifNoneMatch, unmodifiedSinceMs }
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
