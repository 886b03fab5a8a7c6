import type { IncomingHttpHeaders } from 'node:http'
import { AnnealError } from '../../../core/errors.ts'
import type { PutRequest } from '../../data/data-request.ts'
import type { Call } from '../call.ts'
import { metaOf } from './meta-headers.ts'
import { conditionsOf } from './preconditions.ts'
import { type DataQuery, optionsOf } from './request-options.ts'
import { defaultContentType } from './value-formats.ts'

/** Reads a put from the headers and the query of its request. Errors: `bad_parameter`. */
export function putRequestOf(call: Call, query: DataQuery, value: Uint8Array): PutRequest {
  const { request, ticket } = call
  const { headers } = request
  checkWholeValue(headers)
  const { r, w, timeoutMs, sloppy, context, memory } = optionsOf(call, query)
  const conditions = conditionsOf(headers)
  return {
    r,
    w,
    timeoutMs,
    sloppy,
    context,
    memory,
    trace: ticket,
    value,
    contentType: headers['content-type'] || defaultContentType,
    meta: metaOf(headers),
    ttlSeconds: query.ttl,
    returnObject: query.return === 'body',
    conditions,
    stillWanted: () => ticket.checkStillWanted()
  }
}

/** Refuses a partial or encoded body, which readers would mistake for the value itself. */
function checkWholeValue(headers: IncomingHttpHeaders): void {
  const { 'content-range': range, 'content-encoding': coding } = headers
  if (range !== undefined) {
    const detail = 'a part of a value cannot be written: send all of it, without Content-Range'
    throw new AnnealError('bad_parameter', detail, { parameter: 'Content-Range' })
  }
  if (coding !== undefined && coding.toLowerCase() !== 'identity') {
    const detail = `Content-Encoding is not stored, so readers would not decode ${coding}: send the value unencoded, or name the encoding in Content-Type or X-Meta-*`
    throw new AnnealError('bad_parameter', detail, { parameter: 'Content-Encoding' })
  }
}
