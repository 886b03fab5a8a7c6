/** Translates a call into an operation of a batch, and its result into the response that the call would have got alone. */
import { minorityHeader } from './answer.ts'
import type { Call } from './call.ts'
import { idempotencyKeyHeader } from './idempotency.ts'
import type { BatchResultJson } from './results.ts'
import type { HttpResponse } from './transport.ts'
import { asHeader, bytesOf, fromBase64, toBase64 } from './values.ts'

export interface EncodedOperation {
  /** The operation as JSON text. */
  readonly json: string
  /** The parameters that all operations of its batch must share. */
  readonly query: string
}

/** A larger value gains nothing from a batch, and would pay for base64. */
const bodyBytesMax = 6 * 1024
/** A full batch stays below the 1 MiB that every node accepts, even with three bytes for each character. */
const jsonCharactersMax = 10 * 1024
const sharedParameters = new Set(['r', 'w', 'sloppy', 'timeout', 'bucketType'])
const fieldByHeader = new Map([
  ['causal-context', 'context'],
  ['if-match', 'ifMatch'],
  ['if-none-match', 'ifNoneMatch'],
  ['content-type', 'contentType'],
  [idempotencyKeyHeader, 'idempotencyKey']
])

/** Returns null if a batch cannot express the call. */
export function operationOf({
  method,
  path,
  headers = new Map(),
  body,
  key
}: Call): EncodedOperation | null {
  if (key === undefined || method === 'HEAD' || (body?.length ?? 0) > bodyBytesMax) return null
  const [route = '', search] = path.split('?')
  const op = method === 'POST' ? route.slice(route.lastIndexOf('/') + 1) : method.toLowerCase()
  const fields: Record<string, unknown> = { op, bucket: key.bucket, key: key.name }
  for (const [name, text] of headers) {
    const field = fieldByHeader.get(name)
    if (field === undefined || (op === 'get' && field !== 'context')) return null
    if (op === 'put' || field !== 'contentType') fields[field] = text
  }
  const query = new URLSearchParams()
  for (const [name, text] of new URLSearchParams(search)) {
    if (sharedParameters.has(name)) query.set(name, text)
    else if (name === 'by') fields[name] = text
    else if (name === 'ttl' && /^(0|[1-9]\d{0,14})$/.test(text)) fields[name] = Number(text)
    else return null
  }
  if (op === 'put' && body !== undefined) fields['value'] = toBase64(body)
  if (op === 'patch') Object.assign(fields, JSON.parse(new TextDecoder().decode(body)))
  const json = JSON.stringify(fields)
  return json.length > jsonCharactersMax ? null : { json, query: String(query) }
}

/** Returns the response, with the headers that the client reads. */
export function responseOf(result: BatchResultJson): HttpResponse {
  const { status, value, lastModified, expires, meta = {} } = result
  const fields = {
    'causal-context': result.context,
    'content-type': result.contentType,
    etag: result.etag,
    'x-revision': result.revision,
    [minorityHeader]: result.minority && 'true',
    'x-deleted': result.deleted && 'true',
    'last-modified': lastModified && new Date(lastModified).toUTCString(),
    'x-expires': expires && new Date(expires).toUTCString()
  }
  const headers = new Map<string, string>()
  for (const [name, text] of Object.entries(fields)) if (text) headers.set(name, trimmed(text))
  for (const name of Object.keys(meta).sort())
    headers.set(`x-meta-${name}`, trimmed(asHeader(meta[name] ?? '')))
  if (status >= 300) return { status, headers, body: bytesOf(JSON.stringify(result)) }
  return { status, headers, body: fromBase64(value ?? '') }
}

/** HTTP drops the white space around a header. */
function trimmed(text: string): string {
  return text.replace(/^[\t ]+|[\t ]+$/g, '')
}
