import { badParameter } from '../../../core/errors.ts'
import type { PutRequest } from '../../data/data-request.ts'
import type { HttpCall } from '../http-call.ts'
import { metaOf } from './meta-headers.ts'
import { type DataQuery, writeRequestOf } from './request-options.ts'
import { defaultContentType } from './value-formats.ts'

/** Reads a put from the headers and the query of its request. Errors: `bad_parameter`. */
export function putRequestOf(call: HttpCall, query: DataQuery, value: Uint8Array): PutRequest {
  const { headers } = call.request
  const { 'content-range': range, 'content-encoding': coding } = headers
  // Readers would mistake a partial or encoded body for the value itself.
  if (range !== undefined) {
    const detail = 'a part of a value cannot be written: send all of it, without Content-Range'
    throw badParameter('Content-Range', detail)
  }
  if (coding !== undefined && coding.toLowerCase() !== 'identity') {
    const detail = `Content-Encoding is not stored, so readers would not decode ${coding}: send the value unencoded, or name the encoding in Content-Type or X-Meta-*`
    throw badParameter('Content-Encoding', detail)
  }
  return Object.assign(writeRequestOf(call, query), {
    value,
    contentType: headers['content-type'] || defaultContentType,
    meta: metaOf(headers),
    keepsExpiry: query.keepTtl ?? query.sibling !== undefined,
    keepsMeta: query.keepMeta ?? query.sibling !== undefined,
    keptSibling: query.sibling,
    returnObject: query.return === 'body'
  })
}
