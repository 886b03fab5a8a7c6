import { randomUUID } from 'node:crypto'
import { AnnealError } from '../../../core/errors.ts'
import { amount } from '../../../core/wording.ts'
import { valueBytesOf } from '../../../storage/versions/object-codec.ts'
import type { Version } from '../../../storage/versions/version.ts'
import { latestTimeOf } from '../../../storage/versions/version.ts'
import { listsEtag } from '../../data/conditions.ts'
import {
  etagOf,
  type IncrementReply,
  type KeyView,
  type WriteReply
} from '../../data/data-request.ts'
import { prefersOverJson } from '../content-negotiation.ts'
import type { HttpCall } from '../http-call.ts'
import { problemResponse, type RequestFailure } from '../problem.ts'
import type { HttpResponse, ResponseHeaders } from '../response.ts'
import { requestedRangeOf } from './preconditions.ts'
import { httpDate, siblingsAsJson, siblingsAsMultipart, valueBytes } from './value-formats.ts'

/** The most bytes by which the buffer behind a body may be larger than the body. */
const sharedBytesMax = 16 * 1024

/** Returns the response to a read. `sibling` selects one sibling by its ETag. Errors: `overloaded`. */
export function readResponse(
  call: HttpCall,
  view: KeyView,
  sibling: string | undefined,
  ifNoneMatch: string | undefined
): HttpResponse {
  const headers = readHeaders(view)
  if (view.state !== 'found') return viewResponse(call, view, headers)
  const etag = sibling?.replaceAll('"', '')
  const selected =
    etag === undefined
      ? view
      : { ...view, etag, siblings: view.siblings.filter((version) => etagOf(version) === etag) }
  if (selected.siblings.length === 0) {
    const etags = view.siblings.map(etagOf).join(', ')
    const message = `the key has no sibling with this ETag; it has ${etags}`
    return problemResponse(call, failureOf(view, 'not_found', message), headers)
  }
  const ifMatch = call.request.headers['if-match']
  if (ifMatch !== undefined && !listsEtag(ifMatch, selected.etag)) {
    const message = `the If-Match condition has failed: the ETag is "${selected.etag}"`
    return problemResponse(call, failureOf(view, 'precondition_failed', message), headers)
  }
  // A 304 stands for a 200 (RFC 9110, 15.4.5). A cache that had stored a 300 would show the list of siblings as the value.
  const isOneValue = selected.siblings.length === 1
  if (isOneValue && ifNoneMatch !== undefined && listsEtag(ifNoneMatch, selected.etag))
    return unchangedResponse(selected)
  return viewResponse(call, selected, headers)
}

/** Returns the 304 for a value that the client has, or for a get whose `wait` has run out. The values of the view need not be loaded. */
export function unchangedResponse(view: KeyView): HttpResponse {
  const headers = readHeaders(view)
  if (view.state === 'found') addCacheHeaders(headers, view)
  if (view.siblings.length === 1) allowStoring(headers)
  return { status: 304, headers, body: null }
}

/** Returns the response to a write: 204, the new number of an increment, or the state of the key if the reply has it. */
export function writeResponse(call: HttpCall, reply: WriteReply | IncrementReply): HttpResponse {
  const { view, coordinator } = reply
  // Patches are applied in groups, and a later one may have deleted the document. This patch has succeeded, so it gets no 404.
  const isDocumentGone = call.request.method === 'PATCH' && view?.state !== 'found'
  if (view !== null && !isDocumentGone) {
    try {
      const headers = { ...readHeaders(view), 'x-coordinator': coordinator }
      return viewResponse(call, view, headers)
    } catch (thrown) {
      // The write is applied. Omit the body, since a 503 would make the client write again.
      if (AnnealError.from(thrown).code !== 'overloaded') throw thrown
    }
  }
  const headers = quorumHeaders(reply, { 'x-coordinator': coordinator, etag: `"${reply.etag}"` })
  addExpiry(headers, reply.expiresAtMs)
  if (!('value' in reply)) return { status: 204, headers, body: null }
  const body = [Buffer.from(String(reply.value))]
  headers['content-type'] = 'text/plain'
  return { status: 200, headers, body }
}

/** Returns the failure of a read that has found no value. */
export function notFound(view: KeyView): RequestFailure {
  const message =
    view.state === 'none' ? 'the key has no value' : 'the key was deleted, or has expired'
  return failureOf(view, 'not_found', message)
}

/** Returns the failure of a read. Only a consistent key has a revision, and its errors say that nothing was applied. */
function failureOf(
  { revision }: KeyView,
  code: RequestFailure['code'],
  message: string
): RequestFailure {
  return revision === undefined ? { code, message } : { code, message, details: { applied: false } }
}

/** Returns the response that shows a key: 404, its value or a range of it, or its siblings. It adds to `headers`. */
function viewResponse(call: HttpCall, view: KeyView, headers: ResponseHeaders): HttpResponse {
  const [version] = view.siblings
  if (version === undefined) {
    if (view.state === 'deleted') headers['x-deleted'] = 'true'
    return problemResponse(call, notFound(view), headers)
  }
  addCacheHeaders(headers, view)
  if (view.siblings.length > 1) return siblingsResponse(call, view.siblings, headers)
  const { size } = version
  const range = requestedRangeOf(call.request, size, view.etag)
  headers['accept-ranges'] = 'bytes'
  if (range === 'unsatisfiable') {
    headers['content-range'] = `bytes */${size}`
    const message = `the range lies outside the value, which has ${amount(size, 'byte')}; ask for a range within it`
    return problemResponse(call, failureOf(view, 'range_not_satisfiable', message), headers)
  }
  const value = valueBytes(version)
  const part = range === 'whole' ? value : value.subarray(range.start, range.end)
  call.holdResponse(part.length)
  // A part of a much larger buffer, such as a range, is copied. Otherwise a slow client would keep all of that buffer in memory.
  const isSmallPart = part.buffer.byteLength > part.length + sharedBytesMax
  const body = [isSmallPart ? Buffer.from(part) : part]
  allowStoring(headers)
  headers['last-modified'] = httpDate(version.timeMs)
  headers['content-type'] = version.contentType
  for (const [name, text] of version.meta) headers[`x-meta-${name}`] = text
  if (range === 'whole') return { status: 200, headers, body }
  headers['content-range'] = `bytes ${range.start}-${range.end - 1}/${size}`
  return { status: 206, headers, body }
}

function siblingsResponse(
  call: HttpCall,
  siblings: readonly Version[],
  headers: ResponseHeaders
): HttpResponse {
  const isMultipart = prefersOverJson(call.request.headers.accept, 'multipart/mixed')
  const bytes = valueBytesOf(siblings)
  // The memory is reserved before the body is built.
  call.holdResponse(isMultipart ? bytes : base64LengthOf(bytes))
  headers['last-modified'] = httpDate(latestTimeOf(siblings))
  if (!isMultipart) {
    headers['content-type'] = 'application/json; charset=utf-8'
    return { status: 300, headers, body: siblingsAsJson(siblings) }
  }
  const boundary = randomUUID()
  headers['content-type'] = `multipart/mixed; boundary=${boundary}`
  return { status: 300, headers, body: siblingsAsMultipart(siblings, boundary) }
}

/** Returns the length of `bytes` bytes in base64 without padding. Every three bytes become four characters. */
function base64LengthOf(bytes: number): number {
  return Math.ceil((bytes * 4) / 3)
}

/** Adds to `headers`. */
function quorumHeaders(result: KeyView | WriteReply, headers: ResponseHeaders): ResponseHeaders {
  headers['x-replicas'] = `${result.answered}/${result.asked}`
  if (result.context) headers['causal-context'] = result.context
  if (result.revision) headers['x-revision'] = String(result.revision)
  if (result.hinted > 0) headers['x-hinted'] = String(result.hinted)
  return headers
}

function readHeaders(view: KeyView): ResponseHeaders {
  return quorumHeaders(view, {
    // A cache may store only a single value. See `allowStoring`.
    'cache-control': 'no-store',
    // A value may be a web page. It must not run scripts in the browser of an operator who opens it.
    'content-security-policy': 'sandbox',
    'x-content-type-options': 'nosniff'
  })
}

/** Lets a cache store a single value. The cache must revalidate it, or it would ignore the `Causal-Context` of a read. */
function allowStoring(headers: ResponseHeaders): void {
  headers['cache-control'] = 'no-cache'
}

/** Adds the headers that a 304 shares with the full response. */
function addCacheHeaders(headers: ResponseHeaders, { etag, siblings }: KeyView): void {
  headers['etag'] = `"${etag}"`
  const [first] = siblings
  if (siblings.length > 1) headers['vary'] = 'Accept'
  else if (first !== undefined) addExpiry(headers, first.expiresAtMs)
}

/** Adds `X-Expires`, unless the expiry is 0, which means never. The standard `Expires` header would allow caches to serve the value until then. */
function addExpiry(headers: ResponseHeaders, expiresAtMs: number): void {
  if (expiresAtMs !== 0) headers['x-expires'] = httpDate(expiresAtMs)
}
