/** Builds the path, query and body of a call. */

import type { Call } from './call.ts'
import { AnnealClientError } from './client-error.ts'
import { isRecord, jsonAdvice, lossIn } from './json.ts'
import type { CallOptions } from './types.ts'
import { bytesOf, kindOf } from './values.ts'

export type Query = Readonly<Record<string, string | number | boolean | undefined>>

/** What an argument must be, in words and as a test. */
type Kind = readonly [string, (given: unknown) => boolean]

const isText = (given: unknown) => typeof given === 'string' && given.isWellFormed()
const isFunction = (given: unknown) => typeof given === 'function'
const has = (given: unknown, name: string) => name in Object(given)

export const kinds = {
  flag: ['true or false', (given) => typeof given === 'boolean'],
  text: ['a string without a lone surrogate', isText],
  textOrNull: ['a string or null', (given) => given === null || isText(given)],
  amount: ['a number that is not negative', (given) => typeof given === 'number' && given >= 0],
  function: ['a function', isFunction],
  array: ['an array', Array.isArray],
  object: ['an object', isRecord]
} as const satisfies Record<string, Kind>

/** An option has the same kind in every method that takes it. The server checks the ranges. */
const optionKinds: readonly (readonly [string, Kind])[] = [
  ['sloppy keepTtl keepMeta reverse values state initial autoRenew autoBatch snapshot', kinds.flag],
  ['local all force verify redis details onlySeen', kinds.flag],
  ['prefix start end cursor since contentType holder sibling ifRange bucketType', kinds.text],
  ['timeoutMs retryForMs ttlSeconds ttlSecondsIfNew waitSeconds seconds limit', kinds.amount],
  ['onRetry onInvalid onProgress onMinority moreNodes resolve', kinds.function],
  ['context', kinds.textOrNull],
  ['command', kinds.array],
  ['settings tls', kinds.object],
  // The text "true" matches no ETag, so `ifNoneMatch: true` would overwrite any value.
  ['ifMatch ifNoneMatch', ["an ETag or '*'", (given) => isText(given) && given !== '']],
  [
    'r w',
    ['a number or the name of a quorum', (given) => isText(given) || Number.isInteger(given)]
  ],
  [
    'by',
    ['a safe integer or a bigint', (by) => Number.isSafeInteger(by) || typeof by === 'bigint']
  ],
  ['meta', ['an object or a Map', (given) => isRecord(given) || given instanceof Map]],
  ['signal', ['an AbortSignal', (given) => has(given, 'aborted')]],
  ['schema', ['a Standard Schema', (given) => has(given, '~standard')]],
  ['replacing', ['an entry from get, or null', (given) => given === null || has(given, 'context')]],
  [
    'ringAware',
    ["true, false or 'auto'", (given) => typeof given === 'boolean' || given === 'auto']
  ],
  ['token', ['a string, a function or null', (it) => it === null || isText(it) || isFunction(it)]]
]
const kindByOption = new Map(
  optionKinds.flatMap(([names, kind]) => names.split(' ').map((name) => [name, kind] as const))
)

/** Refuses an argument of another kind, which a caller without type checks may pass. */
export function checkArgument(name: string, given: unknown, [expected, fits]: Kind): void {
  if (!fits(given))
    throw AnnealClientError.misused(`${name} must be ${expected}, not ${kindOf(given)}`)
}

/** Refuses arguments beyond those that a method takes, such as options that it would ignore. */
export function checkNoMore(method: string, others: readonly unknown[]): void {
  if (others.some((other) => other !== undefined))
    throw AnnealClientError.misused(`this ${method} takes no options, and no further argument`)
}

/** Returns the kind of an argument that is one of these texts. */
export function oneOf(...texts: readonly string[]): Kind {
  return [`one of ${texts.join(', ')}`, (given) => texts.some((text) => text === given)]
}

/**
 * Refuses options that a caller without type checks may pass, and that would be ignored or misread. For example, `keys(bucket, 'ada/')`
 * would list the keys of all users, and a put with `ttl` would never expire. An option that is undefined counts as absent.
 */
export function checkOptions(options: object, ...known: readonly string[]): void {
  checkArgument('the options', options, kinds.object)
  for (const name in options) {
    const given: unknown = Reflect.get(options, name)
    if (given === undefined) continue
    if (!known.includes(name))
      throw AnnealClientError.misused(`unknown option ${name}: use one of ${known.join(', ')}`)
    const kind = kindByOption.get(name)
    if (kind !== undefined) checkArgument(`the option ${name}`, given, kind)
  }
}

export function callLimits({
  timeoutMs,
  signal,
  onMinority
}: CallOptions): Pick<Call, 'serverTimeoutMs' | 'signal' | 'onMinority'> {
  return { serverTimeoutMs: timeoutMs, signal, onMinority }
}

/** A call with an optional JSON body. */
export function call(method: Call['method'], path: string, document?: object): Call {
  if (document === undefined) return { method, path }
  const headers = new Map([['content-type', 'application/json']])
  return { method, path, headers, body: jsonBody(document) }
}

/** Encodes a body. It refuses what JSON would change: a `ttl` of NaN would become null, which selects the default. */
export function jsonBody(document: object): Uint8Array {
  checkArgument('the request', document, kinds.object)
  const loss = lossIn(document, 'request')
  if (loss !== null) throw AnnealClientError.misused(`${loss}: ${jsonAdvice}`)
  return bytesOf(JSON.stringify(document))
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

/** Refuses anything but an array of keys. A string would be taken for the keys of its characters. */
export function checkKeys(keys: readonly string[]): void {
  checkArgument('the keys', keys, kinds.array)
  for (const key of keys) segment('key', key)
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
