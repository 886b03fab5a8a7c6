/** Builds the path, query and body of a call. */

import type { Call } from './call.ts'
import { AnnealClientError } from './client-error.ts'
import type { CallOptions } from './types.ts'
import { bytesOf, kindOf } from './values.ts'

export type Query = Readonly<Record<string, string | number | boolean | undefined>>

/**
 * Refuses options that a caller without type checks may pass, and that would be ignored. For example, `keys(bucket, 'ada/')`
 * would list the keys of all users, and a put with `ttl` would never expire. An option that is undefined counts as absent.
 */
export function checkOptions<T extends object>(options: T, ...known: readonly (keyof T)[]): void {
  if (typeof options !== 'object' || options === null)
    throw AnnealClientError.misused(`the options must be an object, not ${kindOf(options)}`)
  for (const name in options) {
    if (options[name] !== undefined && !known.includes(name))
      throw AnnealClientError.misused(`unknown option ${name}: use one of ${known.join(', ')}`)
  }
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

/** Encodes a path segment. Errors: `bad_key` if it is empty, because the path would then name another resource, or has a lone surrogate. */
export function segment(what: 'bucket' | 'key' | 'token' | 'id', text: string): string {
  if (typeof text !== 'string')
    throw AnnealClientError.badKey(`the ${what} must be a string, not ${kindOf(text)}`)
  if (text === '') throw AnnealClientError.badKey(`the ${what} is empty`)
  if (!text.isWellFormed())
    throw AnnealClientError.badKey(
      `the ${what} "${text}" cannot be part of a URL; use another name or a batch request`
    )
  // A URL loses the segments `.` and `..`. Once a dot is encoded, `escapePath` protects them.
  return encodeURIComponent(text).replace(/^\.(?=\.?$)/, '%2E')
}

/** The encoded control characters and `#%./;?\`. A proxy that decodes them may change or refuse the path. */
const fragile = /%([01].|2[35EF]|3[BF]|5C)/

/**
 * Gives a path its escaped form if a proxy might change it: the prefix `/~`, and `~` in place of each `%`. Many proxies decode
 * `%2F` and resolve `..`, which would turn a delete of the key `../../buckets/orders` into a drop of that bucket.
 */
export function escapePath(target: string): string {
  return target.replace(/^[^?]*/, (path) =>
    fragile.test(path) ? `/~${path.replaceAll('~', '%7E').replaceAll('%', '~')}` : path
  )
}
