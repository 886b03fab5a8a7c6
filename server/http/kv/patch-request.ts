import { Check } from 'typebox/schema'
import { badBody } from '../../../core/errors.ts'
import { parseOperations } from '../../../storage/documents/patch.ts'
import { ttlSecondsMax } from '../../cluster/buckets/bucket-record.ts'
import type { PatchRequest } from '../../data/data-request.ts'
import type { HttpCall } from '../http-call.ts'
import { parseJsonBody } from '../json-body.ts'
import { ttlSchema } from '../schemas/data.ts'
import { type DataQuery, writeRequestOf } from './request-options.ts'

const itemsMax = 100_000

/** Reads a patch from its request. The body is JSON, whatever its content type says. Errors: `bad_body`. */
export function patchRequestOf(call: HttpCall, query: DataQuery, body: Uint8Array): PatchRequest {
  const parsed = parseJsonBody(body, itemsMax)
  if (typeof parsed !== 'object' || parsed === null || Array.isArray(parsed)) {
    throw badBody('the body must be a JSON object with the list ops')
  }
  const { ops, ttl = query.ttl, ...others }: Record<string, unknown> = { ...parsed }
  if (Object.keys(others).length > 0) {
    throw badBody('a patch has only the fields ops and ttl')
  }
  if (ttl !== undefined && !Check(ttlSchema, ttl)) {
    throw badBody(`ttl must be a number of seconds from 0 to ${ttlSecondsMax}`)
  }
  if (query.ttl !== undefined && ttl !== query.ttl) {
    throw badBody(`ttl is ${ttl} in the body and ${query.ttl} in the query: give it once`)
  }
  return {
    ...writeRequestOf(call, query),
    operations: parseOperations(ops),
    ttlSeconds: ttl,
    keepsExpiry: query.keepTtl === true
  }
}
