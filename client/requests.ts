/** Builds the path, query and body of a call. */

import type { Call } from './call.ts'
import { AnnealClientError } from './client-error.ts'
import type { CallOptions } from './types.ts'
import { bytesOf, kindOf } from './values.ts'

export type Query = Readonly<Record<string, string | number | boolean | undefined>>

/**
 * Refuses options that a caller without type checks may pass, and that would be ignored. For example, `keys(bucket, 'ada/')`
 * would list the keys of all users.
 */
export function checkOptions(options: object): void {
  if (typeof options !== 'object' || options === null)
    throw AnnealClientError.misused(`the options must be an object, not ${kindOf(options)}`)
  if ('ttl' in options)
    throw AnnealClientError.misused('this call has no option ttl: a write takes ttlSeconds')
}

export function callLimits({
  timeoutMs,
  signal
}: CallOptions): Pick<Call, 'serverTimeoutMs' | 'signal'> {
  return { serverTimeoutMs: timeoutMs, signal }
}

/** A call with an optional JSON body. */
export function call(method: Call['method'], path: string, document?: object): Call {
  if (document === undefined) return { method, path }
  const headers = new Map([['content-type', 'application/json']])
  return { method, path, headers, body: bytesOf(JSON.stringify(document)) }
}

export function withQuery(path: string, query: Query): string {
  const parameters = new URLSearchParams()
  for (const [name, value] of Object.entries(query)) {
    if (value !== undefined) parameters.set(name, String(value))
  }
  return parameters.size === 0 ? path : `${path}?${parameters}`
}

/**
 * Encodes a path segment. A URL loses the segments `.` and `..` however they are encoded, so the request would
 * address another resource. A lone surrogate cannot be encoded.
 */
export function segment(what: 'bucket' | 'key' | 'token', text: string): string {
  if (typeof text !== 'string')
    throw AnnealClientError.badKey(`the ${what} must be a string, not ${kindOf(text)}`)
  if (text === '.' || text === '..' || !text.isWellFormed())
    throw AnnealClientError.badKey(
      `the ${what} "${text}" cannot be part of a URL; use another name or a batch request`
    )
  return encodeURIComponent(text)
}
