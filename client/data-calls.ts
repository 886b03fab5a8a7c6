/** Builds the calls of `DataClient` from the arguments of its methods. */
import type { Answer } from './answer.ts'
import type { Call } from './call.ts'
import { AnnealClientError } from './client-error.ts'
import {
  call,
  callLimits,
  checkArgument,
  checkOptions,
  kinds,
  oneOf,
  type Query,
  segment,
  withQuery
} from './requests.ts'
import type {
  BatchOperation,
  BatchOptions,
  ByteRange,
  CallOptions,
  Conditions,
  IncrementOptions,
  ListOptions,
  PutOptions,
  Quorum,
  RangeOptions,
  ReadOptions
} from './types.ts'
import { asHeader, bytesOf, toBase64 } from './values.ts'

/** The options of `waitForChange`. */
export interface WaitOptions extends Pick<ReadOptions, 'r' | 'signal'> {
  /** How many seconds to wait. Default: 30. */
  readonly seconds?: number
}

/** All the options that a call on one key can have. */
type KeyOptions = RangeOptions & PutOptions & IncrementOptions & { readonly wait?: number }

/** A call on one key, to which its builder may still add headers. */
interface KeyCall extends Call {
  readonly headers: Map<string, string>
}

/** The names of the options that every call accepts. The lists below add those of each kind of call. */
export const callOptions = ['sloppy', 'timeoutMs', 'signal', 'onMinority'] as const
export const writeOptions = ['r', 'w', 'context', 'ifMatch', 'ifNoneMatch', 'bucketType'] as const
export const touchOptions = ['ifMatch', 'ifNoneMatch', 'ttlSeconds'] as const
const putOptions = [
  ...writeOptions,
  'contentType',
  'meta',
  'ttlSeconds',
  'keepTtl',
  'keepMeta',
  'sibling'
] as const
export const rangeOptions = ['prefix', 'start', 'end', 'reverse', 'limit', 'r'] as const

/** The methods of a put, a delete, an increment and a touch. */
const methodsWithReceipts = ['PUT', 'DELETE', 'POST']

/** Builds a call on one key. It refuses options that are neither shared nor in `own`. An `action` is appended to the path. */
export function keyCall(
  method: Call['method'],
  bucket: string,
  key: string,
  options: KeyOptions,
  own: readonly (keyof KeyOptions)[],
  action?: 'increment' | 'touch'
): KeyCall {
  const shared = callQuery(options, ...own)
  const { r, w, sibling, by, ttlSeconds: ttl, keepTtl, keepMeta, bucketType, wait } = options
  const query = {
    ...shared,
    r,
    w,
    sibling,
    by: by?.toString(),
    ttl,
    keepTtl,
    keepMeta,
    bucketType,
    wait
  }
  const headers = dataHeaders(options)
  const keyPath = `/kv/${segment('bucket', bucket)}/${segment('key', key)}`
  const path = withQuery(action === undefined ? keyPath : `${keyPath}/${action}`, query)
  const idempotency = methodsWithReceipts.includes(method) ? 'supported' : undefined
  return {
    method,
    path,
    key: { bucket, name: key },
    headers,
    idempotency,
    isAvailableWrite: w === 'available',
    ...callLimits(options)
  }
}

/** Returns the quorum of the read before a write. A write that is to stay available must not fail at its read. */
export function readQuorumOf({ r, w }: Pick<PutOptions, 'r' | 'w'>): Quorum | undefined {
  return r ?? (w === 'available' ? w : undefined)
}

/** Builds a read of one key. It accepts the answers for siblings and for a missing key. */
export function readCall(
  method: 'GET' | 'HEAD',
  bucket: string,
  key: string,
  options: RangeOptions
): KeyCall {
  const read = keyCall(method, bucket, key, options, ['r', 'context', 'sibling', 'ifRange'])
  if (options.ifRange !== undefined) setHeader(read.headers, 'if-range', `"${options.ifRange}"`)
  // An unknown route has the status 404 too. A HEAD response has no body, so a header decides.
  const isMissing = (answer: Answer) =>
    method === 'HEAD' ? answer.headers.has('x-replicas') : answer.isNotFound()
  const isAccepted = (answer: Answer): boolean =>
    answer.status === 300 || (answer.status === 404 && isMissing(answer))
  return { ...read, isAccepted }
}

export function putCall(
  bucket: string,
  key: string,
  value: Uint8Array | ArrayBuffer | string,
  options: PutOptions
): Call {
  const put = keyCall('PUT', bucket, key, options, putOptions)
  setHeader(put.headers, 'content-type', options.contentType ?? 'application/octet-stream')
  for (const [name, text] of entriesOf(options.meta)) {
    checkArgument('a name in meta', name, kinds.text)
    checkArgument(`meta.${name}`, text, kinds.text)
    if (put.headers.has(`x-meta-${name.toLowerCase()}`) || /^[\t\n\r ]|[\t\n\r ]$/.test(text))
      throw AnnealClientError.misused(
        `a header would change meta.${name}: give each name once, whatever its case, and no white space around its text`
      )
    setHeader(put.headers, `x-meta-${name}`, asHeader(text))
  }
  return { ...put, body: bytesOf(value) }
}

/** Builds a batch. It is safe to retry only if all its operations are gets. */
export function batchCall(operations: readonly BatchOperation[], options: BatchOptions): Call {
  checkArgument('the operations', operations, kinds.array)
  const ops = operations.map(operationAsJson)
  const isSafeToRetry = operations.every((operation) => operation.op === 'get')
  const path = withQuery('/kv/batch', {
    ...callQuery(options, 'r', 'w'),
    r: options.r,
    w: options.w
  })
  return {
    ...call('POST', path, { ops }),
    isSafeToRetry,
    isAvailableWrite: options.w === 'available',
    ...callLimits(options)
  }
}

export function listCall(bucket: string, options: ListOptions): Call {
  const shared = callQuery(options, ...rangeOptions, 'cursor', 'values', 'state', 'details')
  const { prefix, start, end, reverse, limit, cursor, values, state, details, r } = options
  const query = { prefix, start, end, reverse, limit, cursor, values, state, details, r, ...shared }
  const path = withQuery(`/kv/${segment('bucket', bucket)}`, query)
  return { method: 'GET', path, ...callLimits(options) }
}

/** The longest wait of one request. A frozen node looks like a node that waits, so a longer wait takes several requests. */
export const waitSecondsMax = 30

/** Builds a read that the node holds until the key has another ETag. With a null `etag`, the node waits for any value. */
export function waitCall(
  bucket: string,
  key: string,
  etag: string | null,
  options: WaitOptions
): Call {
  const { r, signal, seconds = waitSecondsMax } = options
  const endMs = performance.now() + seconds * 1000
  const secondsLeft = () => Math.max(1, Math.ceil((endMs - performance.now()) / 1000))
  const ifNoneMatch = etag === null ? '*' : `"${etag}"`
  return {
    ...keyCall('GET', bucket, key, { r, ifNoneMatch, wait: seconds }, ['r', 'ifNoneMatch', 'wait']),
    serverTimeoutMs: seconds * 1000,
    remainder: () => waitCall(bucket, key, etag, { ...options, seconds: secondsLeft() }),
    signal,
    isAccepted: (answer) => [300, 304].includes(answer.status) || answer.isNotFound()
  }
}

/** Formats the `Range` header. Throws AnnealClientError unless the range has at least one byte. */
export function rangeHeader(range: ByteRange): string {
  const isCount = (count: number, least: number) => Number.isSafeInteger(count) && count >= least
  checkArgument('the range', range, kinds.object)
  // Here `start` and `end` are numbers, unlike the options of a listing.
  if ('last' in range) {
    checkOptions(range, 'last')
    if (isCount(range.last, 1)) return `bytes=-${range.last}`
  } else if (isCount(range.start, 0)) {
    checkOptions({ ...range, start: undefined, end: undefined }, 'start', 'end')
    if (range.end === undefined) return `bytes=${range.start}-`
    if (isCount(range.end, range.start + 1)) return `bytes=${range.start}-${range.end - 1}`
  }
  throw AnnealClientError.misused(`${JSON.stringify(range)} is not a range of at least one byte`)
}

/** Returns the headers for the context and the conditions. */
function dataHeaders(options: ReadOptions & Conditions): Map<string, string> {
  const headers = new Map<string, string>()
  const { context, ifMatch, ifNoneMatch } = options
  const given = { 'causal-context': context, 'if-match': ifMatch, 'if-none-match': ifNoneMatch }
  for (const [name, text] of Object.entries(given)) {
    if (text !== undefined && text !== null) setHeader(headers, name, text)
  }
  return headers
}

function entriesOf(meta: PutOptions['meta']): Iterable<readonly [string, string]> {
  return meta instanceof Map ? meta : Object.entries(meta ?? {})
}

const writeFields = ['ifMatch', 'ifNoneMatch', 'idempotencyKey']
/** The fields of each operation of a batch, besides `op`, `bucket` and `key`. The server would ignore those of another operation. */
const fieldsByOperation = {
  get: ['context', 'state'],
  put: [...writeFields, 'context', 'ttl', 'keepTtl', 'value', 'contentType', 'meta', 'keepMeta'],
  patch: [...writeFields, 'context', 'ttl', 'keepTtl', 'ops'],
  delete: [...writeFields, 'context', 'onlySeen'],
  increment: [...writeFields, 'ttl', 'by'],
  touch: [...writeFields, 'ttl'],
  set: ['siblings', 'ifPresent', 'copies', 'type']
}
const operationKind = oneOf(...Object.keys(fieldsByOperation))

function operationAsJson(operation: BatchOperation): object {
  checkArgument('the op of an operation', operation?.op, operationKind)
  checkOptions(operation, 'op', 'bucket', 'key', ...fieldsByOperation[operation.op])
  if (operation.op === 'put') {
    const meta = operation.meta && Object.fromEntries(entriesOf(operation.meta))
    return { ...operation, value: toBase64(bytesOf(operation.value)), meta }
  }
  if (operation.op === 'increment') return { ...operation, by: operation.by?.toString() }
  if (operation.op !== 'set') return operation
  checkArgument('the siblings', operation.siblings, kinds.array)
  const siblings = operation.siblings.map((sibling) => ({
    ...sibling,
    // A sibling from a read may have a revision, which is a bigint and has no form in JSON.
    revision: undefined,
    value: toBase64(bytesOf(sibling.value)),
    meta: Object.fromEntries(entriesOf(sibling.meta))
  }))
  return { ...operation, siblings }
}

/** Returns the parameters that all calls share. Throws AnnealClientError for an option that is neither shared nor in `own`. */
function callQuery(options: CallOptions, ...own: readonly string[]): Query {
  checkOptions(options, ...own, ...callOptions)
  return { sloppy: options.sloppy, timeout: options.timeoutMs }
}

/** The characters that RFC 9110 allows in the name of a header, and in its value. */
const headerName = /^[\w!#$%&'*+.^`|~-]+$/
const headerText = /^[\t -~\x80-\xff]*$/

/** Sets a header. Throws AnnealClientError if the name or the text is invalid. */
function setHeader(headers: Map<string, string>, name: string, text: string): void {
  const trimmed = String(text).replace(/^[\t\n\r ]+|[\t\n\r ]+$/g, '')
  if (!headerName.test(name) || !headerText.test(trimmed)) {
    const shown = `${JSON.stringify(name)} with ${JSON.stringify(trimmed.slice(0, 64))}`
    throw AnnealClientError.misused(`invalid character in header ${shown}`)
  }
  headers.set(name.toLowerCase(), trimmed)
}
