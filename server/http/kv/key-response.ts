import { isUtf8 } from 'node:buffer'
import { randomUUID } from 'node:crypto'
import type { FastifyReply, FastifyRequest } from 'fastify'
import { AnnealError, errorStatus } from '../../../core/errors.ts'
import type { Version } from '../../../storage/versions/version.ts'
import type { Node } from '../../node/node.ts'
import { etagOf, type KeyView } from '../../requests/data-service.ts'
import type { Admission } from '../admission.ts'
import { prefers } from '../content-negotiation.ts'
import { problemText, problemType } from '../problem.ts'
import {
  type DataRoutes,
  type FlatHeaders,
  type SmallAnswer,
  sendSmall,
  smallBodyBytesMax,
  valueHeaders
} from '../response.ts'
import { metaHeaders } from './meta-headers.ts'

export const defaultContentType = 'application/octet-stream'

const settleHint =
  'These writes had not seen each other, so none replaced another. To settle them, write the value that is to stay once more with the Causal-Context of this answer; or give the bucket {"conflict":"lww"}, and only the latest write is kept.'

export interface Wanted {
  /** The ETag of one sibling. */
  readonly sibling?: string | undefined
  readonly ifMatch?: string | undefined
  readonly ifNoneMatch?: string | undefined
  /** The node that coordinated the write that this is the answer to; this one unless given. */
  readonly coordinator?: string | undefined
  /** How many of those that stored the write stood in for a replica. */
  readonly hinted?: number | undefined
}

/** Answers with what a key holds: one value, siblings, or why there is none. */
export function answerKey(
  request: FastifyRequest,
  reply: FastifyReply,
  view: KeyView,
  { sibling, ifMatch, ifNoneMatch, coordinator, hinted = 0 }: Wanted,
  routes: DataRoutes
): FastifyReply {
  const { admission, node } = routes
  const hasCondition = ifMatch !== undefined || ifNoneMatch !== undefined
  const isPlain = sibling === undefined && !hasCondition
  if (view.state !== 'found' || isPlain) {
    const small = smallAnswerOf(view, coordinator ?? node.id, hinted, node)
    if (small !== null) return sendSmall(reply, small, routes)
  }
  for (let i = 0; i < valueHeaders.length; i += 2) {
    reply.header(valueHeaders[i] ?? '', valueHeaders[i + 1])
  }
  if (coordinator !== undefined) reply.header('X-Coordinator', coordinator)
  if (hinted > 0) reply.header('X-Hinted', hinted)
  if (view.context !== null) reply.header('Causal-Context', view.context)
  reply.header('X-Replicas', `${view.answered}/${view.asked}`)
  const chosen = sibling === undefined ? null : siblingOf(view, sibling)
  const [first] = view.siblings
  const single = chosen ?? (view.siblings.length === 1 ? first : undefined)
  const etag = `"${single === undefined ? view.etag : etagOf(single)}"`
  if (ifMatch !== undefined && !matches(ifMatch, etag)) {
    throw new AnnealError('precondition_failed', `If-Match does not hold: the ETag is ${etag}`)
  }
  reply.header('ETag', etag)
  if (matches(ifNoneMatch, etag)) {
    const headers = headOf(view, coordinator ?? node.id, hinted)
    headers.push('etag', etag)
    // What a 304 stands for has two forms where there are siblings, as the 300 says.
    if (single === undefined) headers.push('vary', 'Accept')
    // The framework would say of the answer to a HEAD that the value has no bytes.
    return sendSmall(reply, { status: 304, headers, body: null }, routes)
  }
  if (single !== undefined) return answerValue(reply, single, admission)
  return answerSiblings(request, reply, view.siblings, admission)
}

/** What every answer about a key says, whatever the key holds. */
function headOf(
  { context, answered, asked }: KeyView,
  coordinator: string,
  hinted: number
): FlatHeaders {
  const head = ['x-coordinator', coordinator, 'x-replicas', `${answered}/${asked}`]
  if (context !== null) head.push('causal-context', context)
  if (hinted > 0) head.push('x-hinted', String(hinted))
  return head
}

/** What nearly every read is answered with; null where the key has siblings, or a large value. */
export function smallAnswerOf(
  view: KeyView,
  coordinator: string,
  hinted: number,
  node: Node
): SmallAnswer | null {
  const [version] = view.siblings
  if (view.siblings.length > 1 || (version?.size ?? 0) > smallBodyBytesMax) return null
  const headers = headOf(view, coordinator, hinted)
  if (version === undefined) return nothingThere(view, headers, node)
  headers.push('etag', `"${view.etag}"`, 'last-modified', httpDate(version.timeMs))
  headers.push('content-type', version.contentType, ...expiryHeader(version.expiresAtMs))
  headers.push(...metaHeaders(version.meta))
  return { status: 200, headers, body: bytesOf(version) }
}

/** Asking for a key that is not there is no error of anybody: it costs no more than to read a value. */
function nothingThere({ state }: KeyView, headers: FlatHeaders, { metrics }: Node): SmallAnswer {
  headers.push('content-type', `${problemType}; charset=utf-8`)
  if (state === 'deleted') headers.push('x-deleted', 'true')
  metrics.countProblem('not_found')
  const why = state === 'none' ? 'the key has no value' : 'the key was deleted, or has expired'
  return {
    status: errorStatus.not_found,
    headers,
    body: Buffer.from(problemText('not_found', why))
  }
}

/**
 * Name and value of the header that tells when a value expires; nothing where it never does. Not `Expires`, which tells
 * caches how long they may answer without asking.
 */
export function expiryHeader(expiresAtMs: number): FlatHeaders {
  return expiresAtMs === 0 ? [] : ['x-expires', new Date(expiresAtMs).toUTCString()]
}

/** The same in JSON. */
export function expiryDate(expiresAtMs: number): string | null {
  return expiresAtMs === 0 ? null : new Date(expiresAtMs).toISOString()
}

function siblingOf(view: KeyView, wanted: string): Version {
  const found = view.siblings.find((version) => etagOf(version) === wanted.replaceAll('"', ''))
  if (found !== undefined) return found
  const etags = view.siblings.map(etagOf).join(', ')
  throw new AnnealError('not_found', `the key has no sibling with this ETag; it has ${etags}`)
}

function answerValue(reply: FastifyReply, version: Version, admission: Admission): FastifyReply {
  const value = bytesOf(version)
  admission.holdAnswer(reply, value.length)
  const headers = [...metaHeaders(version.meta), ...expiryHeader(version.expiresAtMs)]
  for (let i = 0; i < headers.length; i += 2) reply.header(headers[i] ?? '', headers[i + 1])
  reply
    .header('Last-Modified', httpDate(version.timeMs))
    .header('Content-Type', version.contentType)
    .header('Content-Length', value.length)
  return reply.send(value)
}

function answerSiblings(
  request: FastifyRequest,
  reply: FastifyReply,
  siblings: readonly Version[],
  admission: Admission
): FastifyReply {
  const latestMs = Math.max(...siblings.map(({ timeMs }) => timeMs))
  reply.code(300).header('Last-Modified', httpDate(latestMs)).header('Vary', 'Accept')
  const multipart = prefers(request.headers.accept, 'multipart/mixed', 'application/json')
  const bytes = siblings.reduce((sum, { size }) => sum + size, 0)
  // Before it is put together, which costs much. In JSON four characters stand for three bytes.
  admission.holdAnswer(reply, multipart ? bytes : Math.ceil((bytes * 4) / 3))
  return reply.send(multipart ? multipartBody(reply, siblings) : jsonBody(reply, siblings))
}

function jsonBody(reply: FastifyReply, siblings: readonly Version[]): Buffer {
  reply.header('Content-Type', 'application/json; charset=utf-8')
  const described = siblings.map(describeSibling)
  return Buffer.from(JSON.stringify({ detail: settleHint, siblings: described }))
}

/** A value as JSON has it: bytes in base64. */
export function describeSibling(version: Version) {
  return {
    value: bytesOf(version).toString('base64'),
    contentType: version.contentType,
    lastModified: new Date(version.timeMs).toISOString(),
    expires: expiryDate(version.expiresAtMs),
    meta: Object.fromEntries(version.meta.map(([name, text]) => [name, textOf(text)])),
    etag: etagOf(version)
  }
}

/** A header's characters are its bytes; where these are UTF-8, JSON has the text that was meant. */
function textOf(header: string): string {
  const bytes = Buffer.from(header, 'latin1')
  return isUtf8(bytes) ? bytes.toString() : header
}

function multipartBody(reply: FastifyReply, siblings: readonly Version[]): Buffer {
  const boundary = randomUUID()
  reply.header('Content-Type', `multipart/mixed; boundary=${boundary}`)
  const parts = siblings.flatMap((version) => {
    const meta = version.meta.map(([name, text]) => `X-Meta-${name}: ${text}\r\n`).join('')
    const [, expiry] = expiryHeader(version.expiresAtMs)
    const expires = expiry === undefined ? '' : `X-Expires: ${expiry}\r\n`
    const head =
      `--${boundary}\r\nContent-Type: ${version.contentType}\r\n` +
      `ETag: "${etagOf(version)}"\r\nLast-Modified: ${httpDate(version.timeMs)}\r\n` +
      `Content-Length: ${version.size}\r\n${expires}${meta}\r\n`
    return [Buffer.from(head, 'latin1'), bytesOf(version), Buffer.from('\r\n')]
  })
  // What stands before the first part is for people: who reads the parts passes over it.
  const preamble = Buffer.from(`${settleHint}\r\n`)
  return Buffer.concat([preamble, ...parts, Buffer.from(`--${boundary}--\r\n`)])
}

function bytesOf({ value }: Version): Buffer {
  if (value === null) throw new AnnealError('internal', 'a value was not read')
  return Buffer.from(value.buffer, value.byteOffset, value.length)
}

/** Whether an If-Match or If-None-Match names this ETag: weak ones and ones without quotes compare by their text. */
export function matches(header: string | undefined, etag: string): boolean {
  if (header === undefined) return false
  if (header.trim() === '*') return true
  const text = etag.replaceAll('"', '')
  return header
    .split(',')
    .some((candidate) => candidate.trim().replace(/^W\//, '').replaceAll('"', '') === text)
}

let lastSecond = Number.NaN
let lastDate = ''

// Answers within one second share their date.
function httpDate(timeMs: number): string {
  const second = Math.floor(timeMs / 1000)
  if (second !== lastSecond) {
    lastSecond = second
    lastDate = new Date(timeMs).toUTCString()
  }
  return lastDate
}
